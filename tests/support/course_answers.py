"""Read and grade one answer to an exercise of the course."""

from capray.addons.browser.course.exercise import Exercise
from capray.addons.browser.course.grading import Grade, _plan_job, _run_job
from capray.addons.browser.course.submissions import (
    Submission,
    _is_link,
    _link_fields,
    _unpack_code,
    _UnreadableAnswer,
)
from capray.common.text_files import read_text
from capray.errors import invalid_value


def grade_in_process(exercise: Exercise, code: str, seed: int, schedules: int) -> Grade:
    """Grade `code` as `grade` does, but in this process."""
    return _run_job(_plan_job(exercise, code, seed, schedules))


def read_submission(given: str) -> Submission:
    """Return the first answer in `given`, which is a link or the path of a file.

    Raises InputError if the file cannot be read or the link is damaged.
    """
    text = given if _is_link(given) else read_text(given)
    links = _link_fields(text)
    if not links:
        return Submission(text)
    try:
        return Submission(_unpack_code(links[0]), links[0].get("do", ""))
    except _UnreadableAnswer:
        shown = f"{given[:60]}…" if _is_link(given) and len(given) > 60 else given
        accepts = "a link that is whole and holds code, as “Copy link” gives it"
        raise invalid_value("grade", shown, accepts) from None
