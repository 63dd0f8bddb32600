"""This package serves the TUI to browsers, for `kcluster top --web`.

    page.js <--WebSocket--> server --> tab <--pipes--> `kcluster top` with `driver`

server    checks each request, and serves the page and the WebSocket
tab       starts a process for one tab of a browser, and passes keys and output on
driver    Textual's end of the pipes, in that process

`page.html` and `page.js` show the terminal of textual-serve, and say why a connection has ended.
The server of textual-serve is not used: it accepts every request, and has no limit on processes,
on the size of a screen, or on pictures that nobody downloads.
"""
