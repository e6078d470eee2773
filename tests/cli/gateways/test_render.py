"""`gossamer render`: templates, the files made from them, and the programs that read these."""

import os
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
from manual import manual_page
from real.command_line import LIMIT, gossamer, spawn
from real.processes import Peers, eventually, peers_in

from gossamer import PeerConfig, open_peer
from gossamer.cli.common.client import read_peer
from gossamer.cli.common.failures import NegativeAnswer, UserError
from gossamer.cli.gateways import _limited_process, _template_renderer
from gossamer.cli.gateways._output_file import CommandFailed, OutputFile, TextRefused
from gossamer.cli.gateways._pools import Pools, PoolUncertain
from gossamer.cli.gateways._render_loop import RenderLoop
from gossamer.cli.gateways._service_watch import ServiceWatch
from gossamer.cli.gateways._template_renderer import RenderFailed, Template
from gossamer.peers.model import Canary, Instance, Lookup, Reason, Traffic, format_address
from gossamer.testing import make_instance

TEMPLATE = """\
upstream orders {
    {% for each in lookup("orders") %}
    server {{ each.netloc }};  # {{ each.metadata.team }}
    {% endfor %}
}
"""
LOOPS = "{% for a in range(99999) %}{% for b in range(99999) %}BODY{% endfor %}{% endfor %}"
# One comparison that takes hours, during which Python handles no signal.
IN_C = "{% set n = 10 ** 6 %}{{ [[0] * n] * n == [[0] * n] * n }}"
ONE, TWO = (make_instance(port=port, metadata={"team": "a"}) for port in (8081, 8082))


def file_of(*lines: str) -> str:
    """Return the text that the template makes of these servers."""
    return "".join(["upstream orders {\n", *(f"    server {line}\n" for line in lines), "}\n"])


def pools_of(*instances: Instance) -> Pools:
    """Return the pools after a lookup with these instances."""
    pools = Pools()
    pools.store_lookup(Lookup("orders", instances))
    return pools


@pytest.fixture
def template(tmp_path: Path) -> Path:
    """Return a file with the template."""
    path = tmp_path / "orders.j2"
    path.write_text(TEMPLATE)
    return path


@pytest.fixture
def peers(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of real peers."""
    with peers_in(tmp_path) as starter:
        yield starter


def test_a_template_may_begin_with_a_byte_order_mark(template: Path) -> None:
    """The output must not contain the mark, because nginx would refuse it."""
    template.write_bytes("# größe\r\nok\r\n".encode("utf-8-sig"))
    assert Template(template).render(Pools()) == "# größe\nok\n"


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16"])
def test_a_template_in_another_encoding_is_refused(template, encoding):
    template.write_text("# größe", encoding)
    with pytest.raises(RenderFailed, match=r"^orders.j2, .* is not UTF-8: save it as UTF-8$"):
        Template(template)
    template.with_name("outer.j2").write_text('{% include "orders.j2" %}')
    with pytest.raises(RenderFailed, match=r"^outer.j2, or a file that it includes, is not UTF-8"):
        Template(template.with_name("outer.j2")).render(Pools())


def test_a_template_may_use_the_filters_of_lookups(template: Path) -> None:
    """The example and all filters of the manual work."""
    page = manual_page("gateways.md").read_text() + manual_page("gateway-rules.md").read_text()
    shown, of_region = re.findall(r"```jinja\n(.*?)```", page, re.DOTALL)
    pools = pools_of(ONE, make_instance(port=9, tags=["v2", "eu"], zone="z2", metadata={"a": "b"}))
    template.write_text(shown)
    assert Template(template).render(pools) == file_of("10.0.0.1:9 weight=1;")
    pools.of("us").store_lookup(Lookup("orders", [TWO]))
    template.write_text(of_region)
    assert Template(template).render(pools) == "server 10.0.0.1:8082 backup;\n"
    for given in ('tag=["v2", "!old"]', 'metadata={"a": "b"}', 'zone="z" ~ 2', 'near="z2"'):
        template.write_text("{{ lookup('orders', " + given + ")[0].port }}")
        assert Template(template).render(pools) == "9"
    template.write_text("{{ lookup('orders', near='z2')[0].url(path='/a') }}")
    assert Template(template).render(pools) == "http://10.0.0.1:9/a"


def test_a_template_is_rendered_with_the_instances(template: Path) -> None:
    """Lines with only a statement do not appear in the output."""
    found = Template(template).render(pools_of(ONE, TWO))
    assert found == file_of("10.0.0.1:8081;  # a", "10.0.0.1:8082;  # a")


@pytest.mark.parametrize(
    ("team", "why"),
    [
        ("a; } server { listen 1", "line 3: 'a; } server { listen 1' is not one plain word"),
        ("a b", "'a b' is not one plain word"),
        ("${PATH}", "not one plain word"),
        ("", None),
        ("größe/1.2,[::1]:80", None),
        (None, "has no attribute 'team'"),
    ],
)
def test_an_instance_cannot_write_configuration(
    template: Path, team: str | None, why: str | None
) -> None:
    """An instance for which the template fails is left out; the others are written."""
    odd = make_instance(port=9000, metadata={} if team is None else {"team": team})
    made = Template(template)
    text = made.render(pools_of(ONE, TWO, odd))
    shown = [] if why else [f"10.0.0.1:9000;  # {team}"]
    assert text == file_of("10.0.0.1:8081;  # a", "10.0.0.1:8082;  # a", *shown)
    if why is None:
        assert not made.left_out
        return
    ((subject, said),) = made.left_out.items()
    assert subject == ("orders", odd.id)
    assert why in said


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        (
            "lookup('orders') | map(attribute='netloc') | join(' , ')",
            "10.0.0.1:8081 , 10.0.0.1:8082",
        ),
        ("lookup('orders')[0].netloc ~ ' backup;'", "10.0.0.1:8081 backup;"),
        ("'down { }' if lookup('orders')[7:]", ""),
        ("'%s weight=%d' | format(lookup('orders')[0].id, 3)", f"{ONE.id} weight=3"),
        ("'{} ({})'.format(lookup('orders') | length, 'all')", "2 (all)"),
        (
            "'server ' + lookup('orders')[1].netloc + ' # the last'",
            "server 10.0.0.1:8082 # the last",
        ),
        ("lookup('orders')[0].netloc.replace(':', ' port ')", "10.0.0.1 port 8081"),
        ("lookup('orders')[0].netloc | replace(':', ' port ') | upper", "10.0.0.1 PORT 8081"),
        ("lookup('orders')[0].metadata.zone | default('no zone')", "no zone"),
    ],
)
def test_the_text_of_a_template_is_its_authors(template: Path, expression: str, text: str) -> None:
    """The template's own text may have any characters, and they exclude no instance."""
    template.write_text(f"{{{{ {expression} }}}}\n")
    made = Template(template)
    assert made.render(pools_of(ONE, TWO)) == f"{text}\n"
    assert not made.left_out


def test_blocks_and_macros_are_text_of_the_template(template: Path) -> None:
    """Values of instances inside them are still checked."""
    template.write_text(
        "{% macro server(each) %}server {{ each.netloc }} weight=5;{% endmacro %}"
        "{% set head %}# {{ lookup('orders') | length }} servers{% endset %}"
        "{{ head }}{% for each in lookup('orders') %} {{ server(each) }}{% endfor %}"
    )
    found = Template(template).render(pools_of(ONE))
    assert found == "# 1 servers server 10.0.0.1:8081 weight=5;"


@pytest.mark.parametrize(
    "expression",
    [
        "each.metadata.team",
        "each.metadata.team | upper",
        "each.metadata.team[:9]",
        "'# ' ~ each.metadata.team",
        "'# ' + each.metadata.team",
        "each.metadata.team + ' #'",
        "'# %s' | format(each.metadata.team)",
        "'# %s' % each.metadata.team",
        "'# {}'.format(each.metadata.team)",
        "'# {0.metadata[team]}'.format(each)",
        "[each.netloc, each.metadata.team] | join(' ')",
        "each.metadata.team | replace('deny', 'allow')",
        "'x' | replace('x', each.metadata.team)",
        "each.metadata.none | default(each.metadata.team)",
        "each.metadata.values() | list | first",
    ],
)
def test_no_expression_lets_an_instance_write_configuration(
    template: Path, expression: str
) -> None:
    """The check finds the instance's text after any operation of the template."""
    template.write_text(f"{{% for each in lookup('orders') %}}{{{{ {expression} }}}}{{% endfor %}}")
    bad = make_instance(port=9000, metadata={"team": "a;\ndeny all"})
    with pytest.raises(RenderFailed, match="is not one plain word"):
        Template(template).render(pools_of(bad))


def test_many_bad_instances_are_found(template: Path) -> None:
    """All good instances stay, wherever the bad ones are."""
    many = [
        make_instance(port=port, metadata={"team": "a b" if port % 7 == 0 else "a"})
        for port in range(8000, 8200)
    ]
    made = Template(template)
    assert made.render(pools_of(*many)).count("server") == 171
    assert len(made.left_out) == 29


def test_bad_instances_of_several_services_are_found(template: Path) -> None:
    """The template fails at the first service before it reaches the second."""
    template.write_text(TEMPLATE + TEMPLATE.replace('"orders"', '"payments"'))
    bad = make_instance(port=9000, metadata={"team": "a b"})
    good = make_instance("payments", metadata={"team": "a"})
    other = make_instance("payments", port=9000)
    pools = pools_of(ONE, bad)
    pools.store_lookup(Lookup("payments", [good, other]))
    made = Template(template)
    expected = file_of("10.0.0.1:8081;  # a") + file_of("10.0.0.1:8080;  # a")
    assert made.render(pools) == expected
    assert made.left_out.keys() == {("orders", bad.id), ("payments", other.id)}


def test_a_pool_does_not_lose_its_last_instance_to_a_template(template: Path) -> None:
    """A gateway without servers refuses all requests, so it keeps the previous file instead."""
    bad = make_instance(metadata={"team": "a b"})
    with pytest.raises(RenderFailed, match="line 3"):
        Template(template).render(pools_of(bad))
    made = Template(template)
    assert made.render(pools_of(ONE, bad)) == file_of("10.0.0.1:8081;  # a")
    with pytest.raises(RenderFailed, match="line 3"):
        made.render(pools_of(bad))
    template.write_text(TEMPLATE.replace("}}\n", "| safe }}\n"))
    assert made.render(pools_of(bad)) == file_of("10.0.0.1:8080;  # a b")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("{% for %}", "orders.j2, line 1"),
        ("\n{{ lookup('orders')[7].id }}", "orders.j2, line 2"),
        ("{{ lookup('orders').__class__ }}", "unsafe$"),
        ("{{ lookup('orders', zon='a') }}", "zon"),
        ("{% include '/etc/passwd' %}", "passwd"),
    ],
)
def test_a_template_that_fails_says_where(template: Path, text: str, why: str) -> None:
    """A template can use only the registry and the files beside it."""
    template.write_text(text)
    with pytest.raises(RenderFailed, match=why):
        Template(template).render(pools_of(ONE))


@pytest.mark.processes
async def test_a_file_is_checked_in_its_place_and_then_read(tmp_path: Path) -> None:
    """A refused text is replaced by the previous one; a failed reload is tried again."""
    out, log = tmp_path / "out.conf", tmp_path / "log"
    out.write_text("old")
    out.chmod(0o640)
    reload = f"cat {out} >> {log}; test ! -e {tmp_path}/stopped"
    file = OutputFile(out, check=f"grep -v bad {out}", reload=reload)
    assert not await file.bring("old")
    assert await file.bring("new")
    assert not await file.bring("new")
    with pytest.raises(TextRefused, match="grep -v bad"):
        await file.bring("bad")
    assert (out.read_text(), log.read_text()) == ("new", "new")
    assert out.stat().st_mode & 0o777 == 0o640

    (tmp_path / "stopped").touch()
    with pytest.raises(CommandFailed, match="exit code 1"):
        await file.bring("newer")
    (tmp_path / "stopped").unlink()
    # A restarted command tries again too.
    file = OutputFile(out, reload=reload)
    assert await file.bring("newer")
    assert not await file.bring("newer")
    assert log.read_text() == "newnewernewer"
    assert not list(tmp_path.glob(".*"))  # noqa: ASYNC240 - nothing else runs here

    first = tmp_path / "first.conf"
    with pytest.raises(TextRefused):
        await OutputFile(first, check="false").bring("bad")
    assert not first.exists(), "there was none before"


@pytest.mark.processes
async def test_a_check_leaves_out_the_instance_that_it_refuses(
    template: Path, tmp_path: Path
) -> None:
    """All other changes are applied; the check may also refuse the second use of a name."""
    out, reload = tmp_path / "out.conf", tmp_path / "reloads"
    # Refuses a port, and a team that appears twice.
    check = f"! grep -n 8666 {out} && ! grep -o '# .*' {out} | sort | uniq -d | grep ."
    many = [make_instance(port=port, metadata={"team": f"t{port}"}) for port in range(8660, 8670)]
    twin = make_instance(port=9999, metadata={"team": "t8661"})
    made, file = Template(template), OutputFile(out, check=check, reload=f"echo >> {reload}")
    pools = Pools()
    following = ServiceWatch([], pools, lambda _: None)
    pools.store_lookup(Lookup("orders", [*many, twin]))
    await RenderLoop(made, following, file).once(LIMIT)
    assert out.read_text().count("server") == 9
    assert made.left_out.keys() == {("orders", many[6].id), ("orders", twin.id)}
    assert "the check rejects it" in made.left_out["orders", many[6].id]
    assert reload.read_text() == "\n"

    pools.store_lookup(Lookup("orders", [*many[1:], twin]))
    await RenderLoop(made, following, file).once(LIMIT)
    assert "8660" not in out.read_text()

    out.write_text("# t t\n# t t\n")
    with pytest.raises(NegativeAnswer, match="failed"):
        await RenderLoop(made, following, OutputFile(out, check="false")).once(LIMIT)
    assert out.read_text() == "# t t\n# t t\n", "the check refuses everything"


@pytest.mark.processes
async def test_what_was_good_may_be_refused_later(template: Path, tmp_path: Path) -> None:
    """A name can vanish from DNS; but if the check refuses everything, no instance is at fault."""
    out, gone = tmp_path / "out.conf", tmp_path / "gone"
    gone.write_text("nothing")
    many = [make_instance(port=port, metadata={"team": "a"}) for port in range(8660, 8670)]
    made, pools = Template(template), pools_of(*many[1:])
    file = OutputFile(out, check=f"! grep -f {gone} {out}")
    keeping = RenderLoop(made, ServiceWatch([], pools, print), file)
    await keeping.once(LIMIT)
    assert out.read_text().count("server") == 9
    for pattern, others, left in ((":8665", many[:1], 8), (":866[59]", [], 6)):
        gone.write_text(pattern)
        pools.store_lookup(Lookup("orders", [*others, *many[2:]]))
        await keeping.once(LIMIT)
        assert out.read_text().count("server") == left
    gone.write_text("upstream")
    pools.store_lookup(Lookup("orders", many))
    with pytest.raises(NegativeAnswer, match="failed"):
        await keeping.once(LIMIT)
    assert out.read_text().count("server") == left


@pytest.mark.processes
async def test_a_spare_serves_when_the_others_are_refused(template: Path, tmp_path: Path) -> None:
    """A gateway refuses a file in which all weights are 0."""
    out = tmp_path / "out.conf"
    text = '{% for each in lookup("orders") %}{{ each.port }}={{ each.weight }} {% endfor %}'
    await trio.Path(template).write_text(text)
    pools = Pools()
    pools.store_lookup(
        Lookup("orders", [make_instance(port=8666), make_instance(port=1, weight=0)])
    )
    file = OutputFile(out, check=f"! grep 8666 {out} && grep =1 {out}")
    await RenderLoop(Template(template), ServiceWatch([], pools, print), file).once(LIMIT)
    assert out.read_text() == "1=1 "


@pytest.mark.processes
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, who may give files away")
async def test_a_file_keeps_its_owner(tmp_path: Path) -> None:
    """The program that reads the file may run as another user."""
    out = tmp_path / "out.conf"
    out.write_text("old")
    os.chown(out, 12, 34)
    out.chmod(0o640)
    await OutputFile(out, reload="true").bring("new")
    found = out.stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o777) == (12, 34, 0o640)


def test_a_template_without_an_end_is_refused(
    template: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A template fails if its output is too long."""
    monkeypatch.setattr(_template_renderer, "_LONGEST", 1000)
    template.write_text(LOOPS.replace("BODY", "{{ b }}"))
    with pytest.raises(RenderFailed, match="more than 1000 characters"):
        Template(template).render(pools_of(ONE))


async def run_template(path: Path) -> str:
    """Return the text of a template, made as the command makes it."""
    return await (await Template.load(path)).isolated(pools_of(ONE))


@pytest.mark.processes
@pytest.mark.parametrize("text", [LOOPS.replace("BODY", ""), "{{ 9 ** (9 ** 9) > 1 }}", IN_C])
async def test_a_template_has_a_limit_of_time(
    template: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    """Jinja computes the power while it reads the file."""
    monkeypatch.setattr(_limited_process, "SECONDS", 0.2)
    await trio.Path(template).write_text(text)
    with pytest.raises(RenderFailed, match=r"it takes over 0\.2 s"):
        await run_template(template)


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")
async def test_a_template_has_a_limit_of_memory(template: Path) -> None:
    """The text need not be printed."""
    await trio.Path(template).write_text("{{ ('x' * 2 ** 31) | length }}")
    with pytest.raises(RenderFailed, match="line 1: it needs over 1024 MiB"):
        await run_template(template)


@pytest.mark.processes
async def test_a_running_template_can_be_cancelled(template: Path) -> None:
    """SIGTERM cancels the command's work."""
    await trio.Path(template).write_text(IN_C)
    made = await Template.load(template)
    with trio.move_on_after(0.05) as waiting:
        await made.isolated(Pools())
    assert waiting.cancelled_caught
    assert trio.current_time() - waiting.deadline < _limited_process.SECONDS / 2


@pytest.mark.processes
async def test_a_pool_outlasts_the_process_of_its_template(template: Path) -> None:
    """A peer that may be cut off empties no pool, although each rendering has its own process."""
    made, pools = await Template.load(template), Pools()
    doubtful = Lookup("orders", (), reasons=(Reason("isolated", "it is alone"),))
    pools.store_lookup(doubtful)
    with pytest.raises(PoolUncertain, match="but it is alone"):
        await made.isolated(pools)
    pools.store_lookup(Lookup("orders", [ONE]))
    text = await made.isolated(pools)
    pools.store_lookup(doubtful)
    assert await made.isolated(pools) == text


@pytest.mark.processes
async def test_a_template_cannot_ask_for_services_without_end(template, monkeypatch):
    """Names of services may come from instances; at the limit, the previous file stays."""
    monkeypatch.setattr("gossamer.cli.gateways._service_watch.STREAMS", 10)
    text = "{% for each in range(200) %}{{ lookup('s%d' % each) | length }}{% endfor %}"
    await trio.Path(template).write_text(text)
    async with open_peer(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        assert peer.http_address is not None
        at = read_peer(format_address(peer.http_address), {})
        following = ServiceWatch([at], Pools(trusting=True), lambda _: None)
        async with trio.open_nursery() as nursery:
            await nursery.start(following.serve)
            with pytest.raises(UserError, match="at most 10 services"):
                await RenderLoop(Template(template), following, None).once(LIMIT)
            nursery.cancel_scope.cancel()


@pytest.mark.processes
def test_a_file_follows_the_registry(peers: Peers, template: Path, tmp_path: Path) -> None:
    """The command survives the end of its first peer, and exits with 0 after SIGTERM."""
    first, second = peers.mesh(2, "--profile", "local")
    out, log = tmp_path / "orders.conf", tmp_path / "log"
    second.register("orders", "one", port=8081, metadata={"team": "a"}, ttl=600)
    template.write_text(TEMPLATE + "{{ services() | join(',') }}{{ kv('a/b') | default('') }}\n")
    command = spawn(
        *("render", str(template), str(out), "--quiet", "0.1", "--reload", f"echo read >> {log}"),
        *("--http", first.http, "--http", second.http),
    )
    try:
        eventually(lambda: out.exists() and "8081" in out.read_text(), LIMIT)
        assert out.read_text().endswith("}\norders\n")
        first.kill()
        second.register("orders", "two", port=8082, metadata={"team": "a"}, ttl=600)
        second.register("payments", "one")
        eventually(lambda: "8082" in out.read_text(), LIMIT)
        eventually(lambda: "orders,payments" in out.read_text(), LIMIT)
        assert gossamer("kv", "put", "a/b", ":limit=7", http=second.http).code == 0
        eventually(lambda: "orders,payments:limit=7" in out.read_text(), LIMIT)
        # A new template takes effect without a change of the services.
        template.write_text("{{ lookup('orders') | length }}")
        eventually(lambda: out.read_text() == "2", LIMIT)
        eventually(lambda: log.read_text().count("read") >= 3, LIMIT)
    finally:
        command.send_signal(signal.SIGTERM)
        _, said = command.communicate(timeout=LIMIT)
    assert command.returncode == 0, said
    assert "is up to date" in said


@pytest.mark.processes
def test_a_file_is_written_once(peers: Peers, template: Path, tmp_path: Path) -> None:
    """The exit code says whether the file was written, and the error says why not."""
    peer, out = peers.start("one"), tmp_path / "orders.conf"
    alone = peers.start("alone", "--join", "127.0.0.1:1")
    peer.register("orders", "one", port=8081, metadata={"team": "a"})

    done = gossamer("render", str(template), "-", "--once", http=peer.http)
    assert (done.code, done.out) == (0, file_of("127.0.0.1:8081;  # a"))
    done = gossamer("render", str(template), str(out), "--once", http=alone.http)
    assert done.code == 1
    assert "see --allow-empty" in done.err
    assert not out.exists()
    done = gossamer("render", str(template), str(out), "--once", "--allow-empty", http=alone.http)
    assert (done.code, out.read_text()) == (0, file_of())
    done = gossamer("render", str(template), str(out), "--once", http="127.0.0.1:1")
    assert done.code == 3
    done = gossamer("render", str(template), f"{out}/x", "--once", http=peer.http)
    assert (done.code, "cannot be written (Not a directory)" in done.err) == (2, True)
    template.write_text("{% if %}")
    done = gossamer("render", str(template), str(out), "--once", http=peer.http)
    assert done.code == 2
    assert "orders.j2, line 1" in done.err


@pytest.mark.processes
async def test_a_reload_may_leave_a_daemon_that_keeps_its_output_open(tmp_path):
    gate, done = tmp_path / "gate", trio.Path(tmp_path / "done")
    daemon = f"for i in $(seq 600); do test -e {gate} && break; sleep 0.05; done; touch {done}"
    with trio.fail_after(20):
        assert await OutputFile(tmp_path / "out", reload=f"({daemon}) &").bring("new")
        gate.touch()
        while not await done.exists():  # noqa: ASYNC110 - another process writes it
            await trio.sleep(0.02)


@pytest.mark.parametrize(("percent", "serving", "idle"), [(0, 8081, 8082), (100, 8082, 8081)])
def test_a_version_without_a_share_is_no_server_of_weight_0(template, percent, serving, idle):
    """nginx refuses `weight=0`. The shipped template keeps that version as a backup."""
    instances = ONE, make_instance(port=8082, tags=("v2",)), make_instance(port=8083, suspect=True)
    pools = pools_of(*instances)
    pools.store_rules(Lookup("orders"), Traffic(canary=Canary.read(f"v2 {percent}%")))
    template.write_text('{% for i in lookup("orders") %}{{ i.port }}={{ i.weight }} {% endfor %}')
    assert Template(template).render(pools).split() == [f"{serving}=255"]
    shipped = Template(Path(__file__).parents[3] / "deploy/nginx/orders.conf.j2").render(pools)
    servers = re.findall(r"server 10.0.0.1:(\d+) (\S+)", shipped)
    assert servers == [(str(serving), "weight=255"), (str(idle), "backup")]


def test_a_bad_canary_is_left_out_of_each_lookup(template):
    pools = pools_of(ONE, make_instance(port=8082, tags=("v2",)))
    pools.store_rules(Lookup("orders"), Traffic(canary=Canary.read("v2 5%")))
    template.write_text(TEMPLATE + TEMPLATE.replace('"orders"', '"orders", all=true'))
    assert Template(template).render(pools) == 2 * file_of("10.0.0.1:8081;  # a")
