"""This package has the values and small functions that all other packages may import.

model          ids of brokers and topics, partitions, and how they are formatted
limits         bounds of queues, buffers and messages
quantities     parses numbers, sizes and durations as users type them
clock          measures real time, even while a test has frozen the clock
command_hints  lists the commands, and adapts those in hints to the user's command line
extras         says how to install a missing extra of the package
interpreter    starts further Python processes
forks          guards objects that belong to one process
signals        lists the signals that ask a process to exit
"""
