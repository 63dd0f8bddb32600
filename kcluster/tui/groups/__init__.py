"""This package watches, explains and draws consumer, share and streams groups.

feed         keeps the watch up to date while the TUI is open
fetcher      fetches the groups, their members and their offsets
marker_lags  finds the lags that consist only of transaction markers
watch        keeps what is known of them
lag_history  computes the lag of a group, its rate, and when it will have caught up
lag_reasons  says why a group is behind, and why members are idle
rebalances   says why a group has rebalanced
rows         draws the summary of a group, and the rows of its members and partitions
actions      has the actions on groups, with their menus and confirmations
members      runs the members that the TUI starts, each in a worker process
"""
