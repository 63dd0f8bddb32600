"""The TUI of `kcluster top`, which shows the state of a cluster as it changes.

start     draws a `first_picture`, and then imports the application, which takes longer
app       the application: passes keys and clicks on, and opens pages
pages/    the pages, one file each, with their keys, lines and feeds; a new one goes into `BAR`
page      what a page is; `list_page` and `scroll_page` have what lists and texts share
          `page_sources` has their connections, and reads the journal for them
dialog    menus, forms and prompts, which take all keys until they are answered
frame     puts the bar, the health of the cluster, a page and the last line together
view      the data on the screen: last snapshot, traffic, events, selected broker
feeds     threads that run commands, and fetch the data of pages and the load; `watch_feed` has the
          one that follows the cluster
actions   what keys do to the cluster, such as killing a broker; `keys` has the table of keys
ending    ends the process in time after a signal, or when its terminal is gone
outbox    writes to the terminal in a thread; the drivers `terminal` and `web.driver` use it
web/      serves the TUI to browsers, with a process for each tab

brokers, matrix, event_panel and panels draw the parts of the Overview. history and load_figures
compute what they show; lines, places, figures, symbols and colours format it. `background` asks the
terminal whether it is dark or light.

Of consumer groups, `group_watch` has the data, `group_course` computes rates and forecasts,
`group_why` finds causes, `group_rows` draws, `group_rebalances` has their history, and
`group_members` has the members that the TUI has started.

An external cluster, which is known only through Kafka's requests, has the same pages. They draw
what its snapshot knows, and offer the keys that `Key.only` allows.

Of records, `record_reading` fetches ranges, `record_window` and `record_matches` choose them for
the list and for a search, `record_decoding` applies their schemas, and `record_list` and
`record_text` draw them.

Only `app`, `canvas`, `terminal` and `web.driver` use Textual. All other files can be tested without
a terminal.
"""
