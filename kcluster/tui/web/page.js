// Adds to the terminal of textual-serve: downloads, and notices when the connection ends.
//
// Besides the bytes for the terminal, the server sends JSON lists:
//   ["file", {name, text}]   a picture, which becomes a download
//   ["ended", text]          the TUI has ended, and why; without this, a connection is lost
//   ["pong", time]           the response to ["ping", time]
"use strict";

const TICK_MS = 1000;
const SILENT_TICKS_MAX = 8; // ticks, not seconds: browsers slow down the timers of hidden tabs
const notice = document.getElementById("notice");
let isOver = false;

function show(title, text) {
  isOver = true;
  notice.querySelector("strong").textContent = title;
  notice.querySelector("pre").textContent = text;
  if (!notice.open) notice.showModal();
}

// Loads the page again as soon as the server responds.
async function reconnect() {
  show("The connection is lost.", "The TUI comes back when kcluster top --web responds again.");
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));
    const signal = AbortSignal.timeout(SILENT_TICKS_MAX * TICK_MS);
    const response = await fetch(location.pathname, { signal }).catch(() => null);
    if (response?.ok) return location.reload();
    if (response?.status === 403) return show("This address is out of date.", await response.text());
  }
}

function download({ name, text }) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60 * TICK_MS);
}

// textual.js keeps its WebSocket to itself, so it gets this class in place of the browser's.
window.WebSocket = class extends WebSocket {
  constructor(address) {
    const isLight = matchMedia("(prefers-color-scheme: light)").matches;
    super(isLight ? `${address}&theme=light` : address);
    let silentTicks = 0;
    this.addEventListener("message", ({ data }) => {
      silentTicks = 0;
      const [kind, content] = typeof data === "string" ? JSON.parse(data) : [];
      if (kind === "file") download(content);
      if (kind === "ended") show("The TUI has ended.", content);
    });
    this.addEventListener("open", () => document.querySelector("#terminal textarea").focus());
    this.addEventListener("close", () => isOver || reconnect());
    // A browser does not notice by itself that a network drops all packets.
    setInterval(() => {
      if (isOver) return;
      if (++silentTicks > SILENT_TICKS_MAX) {
        this.close();
        reconnect();
      } else if (silentTicks > 2) {
        this.send(JSON.stringify(["ping", String(Date.now())]));
      }
    }, TICK_MS);
  }

  send(message) {
    if (this.readyState === this.OPEN) super.send(message);
  }
};

// Over HTTP, only pages of localhost have `navigator.clipboard`, which the keys y and b need.
navigator.clipboard ??= {
  async writeText(text) {
    const put = (event) => {
      event.clipboardData.setData("text/plain", text);
      event.preventDefault();
      event.stopPropagation();
    };
    document.addEventListener("copy", put, { capture: true });
    document.execCommand("copy");
    document.removeEventListener("copy", put, { capture: true });
  },
};

// A click beside the terminal would move the focus to the page, which takes no keys.
document.addEventListener("mousedown", (event) => {
  if (isOver || event.target.closest(".xterm")) return;
  event.preventDefault();
  document.querySelector("#terminal textarea")?.focus();
});

notice.querySelector("button").onclick = () => location.reload();
notice.oncancel = (event) => event.preventDefault();
document.getElementById("terminal").dataset.sessionWebsocketUrl =
  `ws://${location.host}${location.pathname}/socket`;

// The terminal measures its cells once, so the font has to be there before it starts.
const start = window.onload;
window.onload = () => document.fonts.load('15px "Roboto Mono"').finally(start);
