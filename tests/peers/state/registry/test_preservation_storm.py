import random

import pytest

from gossamer.peers.model import RegistryConfig
from gossamer.peers.state.registry.losses._self_preservation import SelfPreservation


def step(preservation: SelfPreservation, kind: float, name: str, now: float) -> None:
    if kind < 0.3:
        preservation.lived(name, now)
    elif kind < 0.55:
        preservation.suspected(name, now)
    elif kind < 0.85:
        preservation.failed(name, kind > 0.8, now)
    elif kind < 0.9:
        preservation.left(name, now)
    elif kind < 0.93:
        preservation.forgotten(name, now)
    elif kind < 0.94:
        for each in preservation.missing:
            preservation.accept(each, None, now)
    elif kind < 0.98:
        preservation.set_mesh_doubt(kind < 0.96, now)
    elif preservation.deadline <= now:
        preservation.tick(now)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(150))
def test_judging_the_new_alone_is_judging_all(seed: int) -> None:
    """Judging only the members that just went missing gives the same result as judging all."""
    rng = random.Random(seed)
    size = rng.choice([3, 5, 8, 20])
    config = RegistryConfig(
        preserve_window=rng.choice([0.0, 5.0, 60.0]),
        preserve_for=rng.choice([60.0, 100.0, 900.0]),
        preserve_settle=rng.choice([0.0, 2.0, 10.0]),
    )
    some, every = SelfPreservation(config), SelfPreservation(config)
    now = 0.0
    for _ in range(120):
        now += rng.choice([0, 0, 0.1, 0.5, 1, 3, 7, 30])
        kind, name = rng.random(), f"p{rng.randrange(size)}"
        step(some, kind, name, now)
        step(every, kind, name, now)
        some.evaluate_losses()
        every.evaluate_losses(anew=True)
        assert some.kept == every.kept, seed
        if some.deadline <= now:
            for preservation in (some, every):
                preservation.tick(now)
        some.evaluate_losses()
        every.evaluate_losses(anew=True)
        assert some.kept == every.kept, seed
        assert some.deadline <= every.deadline, seed


def test_the_time_limits_of_a_lost_zone_share_their_checks() -> None:
    """500 peers go missing within a second; a few checks end their preservation, hardly late."""
    config = RegistryConfig()
    preservation = SelfPreservation(config)
    for number in range(2000):
        preservation.lived(f"p{number}", 0.0, "lost" if number < 500 else "here")
    for number in range(500):
        preservation.failed(f"p{number}", False, number / 500)
    assert len(preservation.evaluate_losses()) == 500
    checks = []
    while len(preservation.kept) >= 100:
        checks.append(preservation.deadline)
        preservation.tick(checks[-1])
        preservation.evaluate_losses()
    assert len(checks) < 60
    assert 0.8 <= checks[-1] - config.preserve_for < 0.9
