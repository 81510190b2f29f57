"""Take random steps in the player's page, and read what the page then shows.

The scripts use the globals `page` and `document`, so a test of a framed player binds them first.
"""

from random import Random

# The clock, the steps, and each database's nodes and figures.
SHOWN_CLUSTER = """{
  clock: document.querySelector('#now').textContent,
  steps: page.shown.scenes.map((scene) => scene.line),
  isCut: document.querySelector('#stores').className,
  nodes: [...document.querySelectorAll('[data-node]')].map((node) => node.ariaLabel),
  figures: [...document.querySelectorAll('.figures dd')].map((figure) => figure.textContent),
}"""
# A saved file is told as a story, so only a reload and a link keep these texts too.
SHOWN_WORDS = (
    """[...document.querySelectorAll('#caption, .doing, .moral')].map((it) => it.innerText)"""
)
WAITS_US = (0, 300, 1_100_000, 4_000_000, 19_000_000)


def draw_random_step(random: Random, number: int) -> str:
    """Return a script that acts at one of the nodes A to C, and then moves the time."""
    node = random.choice("ABC")
    write, partition = f"write seat = v{number} at {node}", f"partition {node}|rest"
    words = random.choice([write, write, f"read seat at {node}", partition, "heal"])
    moves_us = random.choice([*WAITS_US, -2_000_000])
    return (
        f"const words = {words!r} === 'heal' && !page.isCut() ? {partition!r} : {words!r};"
        f"return page.act(words).then(() => page.go(page.at + {moves_us}))"
    )
