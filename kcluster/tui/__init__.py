"""The TUI of `kcluster top` shows the state of a cluster as it changes.

start            draws a first picture, and then imports the application, which takes longer
first_picture    draws the Overview without Textual
app              passes keys and clicks on, and opens pages; begin here
view             holds the data that is shown: last snapshot, traffic, events, selected broker
frame            puts the bar, the health of the cluster, a page and the last line together
keys             lists the keys, from which the help and the last line are made
page             defines a page, and what the application offers to it
list_page        is the base of pages with a list
scroll_page      is the base of pages with a text that scrolls
page_sources     opens the connections of pages, and reads the journal for them
watch_feed       follows the cluster in a thread
feeds            runs actions, fetches the data of pages, and follows the load, in threads
actions          defines what keys do to the cluster, such as killing a broker
admin_actions    makes the actions that use `Admin`
lesson_text      draws an open lesson

pages/           has the pages, one file each, with their keys and lines
overview/        computes and draws the parts of the Overview
topics/          has the figures and actions of topics
partitions/      draws the logs and files of one partition
records/         reads, searches and draws records
groups/          watches, explains and draws consumer, share and streams groups
widgets/         has lines, colours, dialogs and other parts that all pages use
terminal/        writes to the terminal, and ends the process when the terminal is gone
web/             serves the TUI to browsers, with a process for each tab

An external cluster, which is known only through Kafka's requests, has the same pages. They draw
what its snapshot knows, and offer the keys that `KeyBinding.only` allows.

Only `app`, `widgets.canvas`, `terminal.driver` and `web.driver` use Textual. All other files can be
tested without a terminal.
"""
