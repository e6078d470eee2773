"""Random actions on a mesh in which anything can happen (`world.py`), from one random source."""

from collections.abc import Callable
from random import Random

from virtual.world import ModelledWorld

# Each with its relative frequency.
ACTIONS: dict[str, tuple[int, Callable[[ModelledWorld, Random], None]]] = {
    "register": (6, lambda world, rng: world.register(rng.randrange(64))),
    "change": (4, lambda world, rng: world.change(rng.randrange(64), rng.randrange(99))),
    "deregister": (4, lambda world, rng: world.deregister(rng.randrange(64), rng.randrange(99))),
    "override": (3, lambda world, rng: world.override(rng.randrange(64), rng.randrange(99))),
    "expire": (
        2,
        lambda world, rng: world.override(
            rng.randrange(64), rng.randrange(99), status="DOWN", expires=rng.choice((1, 5, 15))
        ),
    ),
    "clear": (1, lambda world, rng: world.clear(rng.randrange(64), rng.randrange(99))),
    "report": (3, lambda world, rng: world.report(rng.randrange(64), rng.randrange(99))),
    "lease": (2, lambda world, rng: world.lease(rng.randrange(64))),
    "heartbeat": (4, lambda world, rng: world.heartbeat(rng.randrange(64), rng.randrange(99))),
    "write": (5, lambda world, rng: world.write(rng.randrange(64), rng.randrange(99))),
    "cut": (3, lambda world, rng: world.cut(rng.getrandbits(32))),
    "cut one way": (2, lambda world, rng: world.cut_one_way(rng.getrandbits(32))),
    "disturb": (3, lambda world, rng: world.disturb(rng.randrange(5), rng.randrange(50))),
    "heal": (4, lambda world, rng: world.heal()),
    "pause": (2, lambda world, rng: world.pause(rng.randrange(64))),
    "resume": (3, lambda world, rng: world.resume(rng.randrange(64))),
    "slow": (2, lambda world, rng: world.slow(rng.randrange(64), rng.randrange(20))),
    "speed up": (3, lambda world, rng: world.speed_up(rng.randrange(64))),
    "crash": (2, lambda world, rng: world.crash(rng.randrange(64), host=rng.random() < 0.5)),
    "leave": (1, lambda world, rng: world.leave(rng.randrange(64))),
    "start": (3, lambda world, rng: world.start(rng.randrange(64), keep_epoch=rng.random() < 0.3)),
    "namesake": (2, lambda world, rng: world.namesake(rng.randrange(64))),
    "upgrade": (1, lambda world, rng: world.upgrade(rng.randrange(64))),
    "tell": (3, lambda world, rng: world.tell(rng.randrange(64))),
    "move": (1, lambda world, rng: world.move(rng.randrange(64))),
    "skew": (1, lambda world, rng: world.skew(rng.randrange(64), rng.randrange(3))),
    "wait": (12, lambda world, rng: world.wait(rng.randrange(100))),
    "wait long": (1, lambda world, rng: world.wait_long(rng.randrange(5))),
}


def live_through(world: ModelledWorld, rng: Random, steps: int) -> float:
    """Run this many random actions, each with a check after it; return how long recovery took."""
    names = list(ACTIONS)
    weights = [weight for weight, _ in ACTIONS.values()]
    for name in rng.choices(names, weights, k=steps):
        ACTIONS[name][1](world, rng)
        world.check()
    return world.settle()
