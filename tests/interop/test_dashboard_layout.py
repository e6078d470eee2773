"""The dashboard on a small laptop, in a real browser."""

import pytest
from playwright.sync_api import expect
from real.browser import send

# Returns what leaves its card or the window, and the pairs that cover each other.
OVERLAPS = """() => {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const box = (element) => element.getBoundingClientRect();
  const name = (element) => `${element.getAttribute("class")} ${element.textContent.slice(0, 20)}`;
  const meet = (a, b) =>
    Math.min(a.right, b.right) - Math.max(a.left, b.left) > 2 &&
    Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 2;
  const faults = all(".card, .mesh-stage")
    .filter((card) =>
      card.scrollHeight > card.clientHeight + 1 || card.scrollWidth > card.clientWidth + 1)
    .map(name);
  if (document.documentElement.scrollWidth > innerWidth) faults.push("the page is too wide");
  for (const group of [".card", ".top-row > *", ".mesh-stage text, .mesh-member path"].map(all)) {
    for (const [place, one] of group.entries()) {
      for (const other of group.slice(place + 1)) {
        if (meet(box(one), box(other))) faults.push(`${name(one)} / ${name(other)}`);
      }
    }
  }
  return faults;
}"""
WINDOWS = [(1024, 600), (1024, 640), (1280, 600), (1366, 768)]
VIEWS = ["services", "services/orders", "instances", "members", "members/cadiz", "events", "keys"]


def overlaps(page):
    """Return them after the frames in which the picture measures its box and is drawn again."""
    page.evaluate(
        "async () => { for (const _ of Array(8)) await new Promise(requestAnimationFrame); }"
    )
    return page.evaluate(OVERLAPS)


def test_nothing_overlaps_in_lists_and_details(page, demo):
    page.set_viewport_size({"width": 1024, "height": 600})
    for view in VIEWS:
        page.goto("about:blank")
        page.goto(f"{demo}/#/{view}")
        expect(page.locator("main :is(tbody tr, .event-lines)").first).to_be_visible()
        assert overlaps(page) == [], view


# A letter is a member's zone, and a capital one is cut off; members of zone `n` are embedded.
@pytest.mark.parametrize("zones", ["aannnnBBNN", "aabbnnAABN", "aAAAABBBNN", "abcdeFGHIJ"])
def test_ten_members_keep_their_names_in_a_partition(page, demo, zones):
    overview = send(f"{demo}/v1/overview", "GET")
    members = overview["members"]["changed"]
    members.sort(key=lambda member: member["name"] != overview["info"]["name"])
    del members[10:]
    for number, (member, zone) in enumerate(zip(members, zones, strict=True)):
        member |= {"zone": zone.lower(), "cut_off": zone.isupper(), "rtt": 0.012}
        member["status"] = "dead" if zone.isupper() else "alive"
        if zone in "nN":
            member |= {
                "name": f"ip-10-0-113-17.eu-west-1-0eea3c8{number}",
                "zone": None,
                "services": ["payments"],
            }
    page.route("**/v1/overview*", lambda route: route.fulfill(json=overview))
    page.emulate_media(reduced_motion="reduce")
    for view, card in (("", ".drawing"), ("mesh", ".mesh-large")):
        page.goto(f"{demo}/#/{view}")
        expect(page.locator(f"{card} .mesh-rift")).to_be_visible()
        for width, height in WINDOWS:
            page.set_viewport_size({"width": width, "height": height})
            assert overlaps(page) == [], (view, width, height)
            expect(page.locator(".mesh-name")).to_have_count(10)
            expect(page.locator(".mesh-service")).to_have_text(
                ["payments"] * zones.lower().count("n")
            )
    page.set_viewport_size({"width": 1024, "height": 600})
    page.goto(f"{demo}/#/members")
    expect(page.get_by_role("heading", name="Members", level=1)).to_be_visible()
    expect(page.get_by_text("(payments)")).to_have_count(zones.lower().count("n"))
    assert overlaps(page) == []
