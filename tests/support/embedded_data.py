"""Read the data that a page has for its scripts."""

import base64
import json
import re
import zlib
from typing import Any


def extract_embedded_data(page: str) -> dict[str, Any]:
    """Return the values that the sections stored in a finished page, keyed by name."""
    match = re.search(r"<script type='text/plain' id='packed-data'>(.*?)</script>", page)
    lines = zlib.decompress(base64.b64decode(match[1])).decode().split("\n") if match else []
    entries = (line.partition("\t") for line in lines if line)
    return {name: json.loads(text) for name, _, text in entries}
