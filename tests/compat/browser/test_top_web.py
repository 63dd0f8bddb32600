"""`kcluster top --web` in a real browser."""

from __future__ import annotations

import base64
import contextlib
import functools
import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import pytest

from kcluster.tui.widgets.colours import DARK, LIGHT
from tests.compat.browser.surroundings import Network, Stranger, running
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.web_server import WebServer, has_ended, web_server
from tests.support.waiting import wait_until

if TYPE_CHECKING:
    from playwright.sync_api import Browser, BrowserContext, WebSocket

pytestmark = [pytest.mark.compat(target="browser"), pytest.mark.timeout(120)]

BAR = {"x": 0, "y": 0, "width": 400, "height": 18}
"""Where the names of the pages are, in pixels."""
CONTROL = re.compile(r"\x1b\[[0-9;?]*[$]?[a-zA-Z]")

RUNS_OF_COLOUR = """async ([picture, rgb]) => {
  const bytes = Uint8Array.from(atob(picture), (character) => character.charCodeAt(0));
  const image = await createImageBitmap(new Blob([bytes]));
  const { width, height } = image;
  const context = new OffscreenCanvas(width, height).getContext("2d");
  context.drawImage(image, 0, 0);
  const { data } = context.getImageData(0, 0, width, height);
  return Array.from({ length: width }, (_, x) => {
    const runs = [0];
    for (let y = 0; y < height; y++) {
      const matches = rgb.every((value, at) => data[4 * (y * width + x) + at] === value);
      if (matches) runs[runs.length - 1]++;
      else if (runs.at(-1)) runs.push(0);
    }
    return runs.filter(Boolean);
  });
}"""


class Screen:
    """One tab. Its terminal draws pixels, so the text is taken from what the WebSocket receives."""

    def __init__(self, browser: BrowserContext, address: str) -> None:
        self.page = browser.new_page()
        self.requests: list[str] = []
        self.errors: list[object] = []
        self._received = ""
        self._columns = self._rows = 0
        self.page.on("request", lambda request: self.requests.append(request.url))
        self.page.on("pageerror", lambda error: self.errors.append(error))  # noqa: PLW0108
        self.page.on("websocket", self._follow)
        with self.opening():
            self.page.goto(address)

    @contextlib.contextmanager
    def opening(self) -> Iterator[None]:
        """What happens inside has to lead to a new connection that shows the cluster."""
        with self.page.expect_websocket():
            yield
        self.until_seen("live  ● HEALTHY", "? help")

    def _follow(self, websocket: WebSocket) -> None:
        self._received = ""
        self._columns, self._rows = map(int, re.findall(r"=(\d+)", websocket.url))
        websocket.on("framereceived", self._receive)

    def _receive(self, message: str | bytes) -> None:
        if isinstance(message, bytes):
            self._received += CONTROL.sub("", message.decode())

    def until(self, is_true: Callable[[], object]) -> None:
        wait_until(is_true, pause=lambda seconds: self.page.wait_for_timeout(seconds * 1000))

    def until_seen(self, *texts: str) -> None:
        """Until these texts were drawn since the last call."""
        try:
            self.until(lambda: all(text in self._received for text in texts))
        except AssertionError:
            pytest.fail(f"not seen in time: {texts}\n{self._received[-6000:]}")
        self._received = ""

    def until_notice(self, text: str) -> None:
        self.page.get_by_role("alertdialog").get_by_text(text).wait_for()

    def press(self, *keys: str) -> None:
        for key in keys:
            self.page.keyboard.press(key)

    def bars(self, colour: str) -> list[list[int]]:
        """For each column of pixels on the page, return the heights of the runs in this colour."""
        picture = base64.b64encode(self.page.screenshot()).decode()
        rgb = list(bytes.fromhex(colour.removeprefix("#")))
        return self.page.evaluate(RUNS_OF_COLOUR, [picture, rgb])

    def click(self, column: int, row: int) -> None:
        box = self.page.locator(".xterm-screen").bounding_box()
        assert box is not None
        width = box["width"] / self._columns
        height = box["height"] / self._rows
        self.page.mouse.click((column + 0.5) * width, (row + 0.5) * height)


@pytest.fixture
def server(cluster: LiveCluster, tmp_path: Path) -> Iterator[WebServer]:
    with web_server(tmp_path, "-c", "live") as started:
        yield started


def test_keys_kill_and_start_a_broker_and_all_comes_from_the_server(
    browser: BrowserContext, server: WebServer, cluster: LiveCluster
) -> None:
    screen = Screen(browser, server.address)
    screen.press("2", "k")
    screen.until_seen("SIGKILL")
    screen.press("9")
    screen.until_seen("KILLED")
    assert [state.id for state in cluster.states() if state.state == "killed"] == [2]
    screen.press("r")
    screen.until_seen("● HEALTHY")
    assert all(address.startswith(server.address) for address in screen.requests)
    assert screen.page.evaluate("[...document.fonts].map(font => font.status)") == ["loaded"]
    assert not screen.errors


def test_a_browser_that_prefers_light_gets_a_light_tui(
    chromium: Browser, server: WebServer
) -> None:
    with chromium.new_context(color_scheme="light") as browser:
        screen = Screen(browser, server.address)
        screen.until(lambda: any(screen.bars(LIGHT.edge)))
        assert not screen.page.get_by_text("Starting the TUI").is_visible()
        assert sum(map(sum, screen.bars("#000000"))) < sum(map(sum, screen.bars("#ffffff"))) / 100


def test_the_mouse_and_the_size_of_the_window_reach_the_screen(
    browser: BrowserContext, server: WebServer
) -> None:
    screen = Screen(browser, server.address)
    bar = functools.partial(screen.page.screenshot, clip=BAR)
    drawn = bar()
    screen.click(13, 0)  # Topics in the bar
    screen.until_seen("a create")
    screen.until(lambda: bar() != drawn)
    screen.page.set_viewport_size({"width": 400, "height": 200})
    screen.until_seen("terminal too small")
    screen.page.set_viewport_size({"width": 1000, "height": 500})
    screen.until_seen("a create")
    screen.press("?")
    screen.until_seen("everywhere")
    for _ in range(30):
        screen.page.mouse.wheel(0, 100)
    screen.until_seen("Shift lets you")


def test_a_click_beside_the_terminal_leaves_it_the_keyboard(
    browser: BrowserContext, server: WebServer
) -> None:
    screen = Screen(browser, server.address)
    # The terminal has whole rows, so a strip of the page is left below it.
    screen.page.set_viewport_size({"width": 1000, "height": 507})
    screen.until(lambda: screen.page.locator(".xterm").bounding_box()["height"] < 507)
    below = 500, 506
    assert not screen.page.evaluate(
        "([x, y]) => document.elementFromPoint(x, y).closest('.xterm')", below
    )
    screen.page.mouse.click(*below)
    screen.press("?")
    screen.until_seen("everywhere")


def test_the_bars_of_two_rows_have_background_between_them(
    browser: BrowserContext, server: WebServer, cluster: LiveCluster
) -> None:
    topic = "bars"
    assert kcluster("topic", "create", topic, "-p", "3", "-c", "live").returncode == 0
    for partition in "012":
        assert kcluster("produce", topic, "x", "-p", partition, "-c", "live").returncode == 0
    screen = Screen(browser, server.address)
    screen.press("/", *topic, "Enter")
    screen.until_seen("partitions 3")  # The bars may have been drawn before the filter.

    def three_bars_stand_apart() -> bool:
        return any(len(heights) == 3 and max(heights) < 20 for heights in screen.bars(DARK.active))

    screen.until(three_bars_stand_apart)


def test_a_picture_is_a_download(
    browser: BrowserContext, server: WebServer, tmp_path: Path
) -> None:
    screen = Screen(browser, server.address)
    with screen.page.expect_download() as download:
        screen.press("S")
    assert download.value.suggested_filename == "kcluster-live.svg"
    assert "HEALTHY" in download.value.path().read_text()
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("is_localhost", [True, False])
def test_a_record_is_copied_to_the_clipboard(
    browser: BrowserContext, server: WebServer, cluster: LiveCluster, is_localhost: bool
) -> None:
    topic = cluster.topic()
    assert kcluster("produce", topic, "hello", "-c", "live").returncode == 0
    if not is_localhost:
        browser.add_init_script("delete Navigator.prototype.clipboard")
    screen = Screen(browser, server.address)
    screen.press("T", "/", *topic, "Enter", "Enter")
    screen.until_seen("hello")
    screen.press("y")
    screen.until_seen("copied")
    screen.press("/", "ControlOrMeta+Shift+v")
    screen.until_seen('"hello"')
    assert not screen.errors


def test_a_reload_shows_the_cluster_again_and_processes_end_with_their_tabs(
    browser: BrowserContext, server: WebServer
) -> None:
    screen = Screen(browser, server.address)
    (first,) = server.tabs()
    with screen.opening():
        screen.page.reload()
    screen.until(lambda: has_ended(first))
    (second,) = server.tabs()
    screen.page.close()
    wait_until(lambda: has_ended(second))


def test_q_and_ctrl_c_end_the_screen_of_one_tab(browser: BrowserContext, server: WebServer) -> None:
    screen = Screen(browser, server.address)
    for key in ("q", "Control+c"):
        screen.press(key)
        screen.until_seen("keep the cluster running")
        screen.press(key)
        screen.until_notice("cluster live is still running")
        with screen.opening():
            screen.page.get_by_role("button", name="Open the TUI again").click()


@pytest.mark.parametrize("state", ["cut", "silent"])
def test_a_lost_connection_is_shown_and_comes_back(
    browser: BrowserContext, server: WebServer, state: str
) -> None:
    address = urlsplit(server.address)
    with running(Network(address.port or 0)) as network:
        screen = Screen(browser, f"http://127.0.0.1:{network.server_address[1]}{address.path}")
        network.state = state
        screen.until_notice("The connection is lost.")
        with screen.opening():
            network.state = "up"
        screen.press("T")
        screen.until_seen("a create")
        assert screen.page.get_by_role("alertdialog").count() == 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_server_that_is_stopped_says_so_and_ends_its_tabs(
    browser: BrowserContext, server: WebServer, number: int
) -> None:
    screen = Screen(browser, server.address)
    (tab,) = server.tabs()
    server.process.send_signal(number)
    screen.until_notice("kcluster top --web was stopped.")
    assert server.process.wait() == 0 and has_ended(tab)


def test_a_tab_of_a_killed_server_learns_that_the_next_one_has_another_address(
    browser: BrowserContext, server: WebServer, tmp_path: Path
) -> None:
    screen = Screen(browser, server.address)
    server.process.kill()
    screen.until_notice("The connection is lost.")
    with web_server(tmp_path, "-c", "live", "--port", str(urlsplit(server.address).port)):
        screen.until_notice("This address is out of date.")


TRY_SOCKET = """address => new Promise(resolve => {
    const socket = new WebSocket(address.replace("http", "ws") + "/socket?width=80&height=24");
    socket.onopen = () => resolve("open");
    socket.onerror = () => resolve("refused");
})"""
TRY_FETCH = 'address => fetch(address).then(() => "read", () => "refused")'
TRY_FRAME = """address => new Promise(resolve => document.body.append(
    Object.assign(document.createElement("iframe"), {src: address, onload: resolve})
))"""


def test_the_page_of_a_stranger_cannot_send_a_key_even_with_the_token(
    browser: BrowserContext, server: WebServer
) -> None:
    with running(Stranger()) as stranger:
        page = browser.new_page()
        page.goto(stranger.address)
        for address in (server.address, server.address.rpartition("/")[0]):
            assert page.evaluate(TRY_SOCKET, address) == "refused"
            assert page.evaluate(TRY_FETCH, address) == "refused"
            page.evaluate(TRY_FRAME, address)
            assert page.frames[-1].locator("#terminal").count() == 0
    rebound = server.address.replace("127.0.0.1", "stranger.test")
    answer = page.goto(rebound)
    assert answer is not None and answer.status == 403
    assert page.evaluate(TRY_SOCKET, rebound) == "refused"
    assert not server.tabs()
    page.goto(server.address)
    assert page.evaluate(TRY_SOCKET, server.address) == "open"


def test_no_other_site_learns_the_address(browser: BrowserContext, server: WebServer) -> None:
    with running(Stranger()) as stranger:
        screen = Screen(browser, server.address)
        assert screen.page.evaluate(TRY_FETCH, stranger.address) == "refused"
        screen.page.evaluate("address => { window.open(address) }", stranger.address)
        screen.until(lambda: stranger.referers)
        assert stranger.referers == [None]
