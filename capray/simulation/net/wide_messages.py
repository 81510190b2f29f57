"""Carry messages between node actors even if they contain integers of more than 64 bits.

MessagePack cannot encode such integers, but policies produce them naturally. For example, ZooKeeper
sends its ensemble as a bit mask with one bit for each server. A message that does not fit travels
as `[WIDE_TAG, the message's own tag, its pickled plain data]`. `windowed.py` comes here only after
the normal encoder or decoder has failed, so other messages pay nothing.
"""

import pickle
from collections.abc import Callable
from typing import Any, Final

import msgspec

from capray.replica.messages import Message
from capray.simulation.events import Entry

WIDE_TAG: Final = "message with wide integers"
_PREFIX: Final = msgspec.msgpack.encode((WIDE_TAG, None, None))[:-2]
_BINARY: Final = (bytes, bytearray)
_encode: Final = msgspec.msgpack.Encoder().encode
_decode_raw: Final = msgspec.msgpack.Decoder(
    list[tuple[int, int, int, int, int, msgspec.Raw, int, int, int]]
).decode


def pack_if_integers_exceed_64_bits(message: Any) -> Any:
    """Return `message` unchanged, or pickled if its integers are too large for MessagePack."""
    try:
        _encode(message)
    except OverflowError:
        plain = msgspec.to_builtins(message, builtin_types=_BINARY)
        return WIDE_TAG, plain[0], pickle.dumps(plain)
    return message


def decode_arrivals_with_big_integers(
    arrivals: msgspec.Raw, decode: Callable[[bytes], Any], messages: tuple[type[Message], ...]
) -> list[Entry]:
    """Decode a node's incoming messages, including those pickled for their large integers.

    `decode` is the normal decoder for a list of arrivals, and `messages` are the policy's message
    classes. Raises msgspec.ValidationError if a message does not match its declared types.
    """
    classes = {kind.__struct_config__.tag: kind for kind in messages}
    entries: list[Entry] = []
    for entry in _decode_raw(arrivals):
        body = bytes(entry[5])
        if not body.startswith(_PREFIX):
            entries += decode(_encode([entry]))
            continue
        _, tag, pickled = msgspec.msgpack.decode(body)
        if tag not in classes:
            raise msgspec.ValidationError(f"{tag} is not among the policy's declared messages")
        message = msgspec.convert(pickle.loads(pickled), classes[tag], builtin_types=_BINARY)
        entries.append((*entry[:5], message, *entry[6:]))
    return entries
