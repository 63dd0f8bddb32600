"""This package has the values and small functions that all other packages may import.

partitions     ids of topics, `TopicPartition`, and the names of Kafka's internal topics
process_ids    ids of the brokers and the other processes
restart_kind   says how the previous process of a broker has ended
entry_names    the names of our entries in a cluster's directory
addresses      formats hosts and ports, and names the loopback interface
subnets        parses subnets, and finds those of an address
group_members  names the members of groups for users
wording        puts counts, lists and durations into English
limits         bounds of queues, buffers and messages
user_files     reads the files of users within limits of size and nesting
text_decoding  turns the bytes of users' files into text
toml_outline   lists the keys and values of TOML with their places and depths
quantities     parses numbers, sizes and durations as users type them
clock          tells and measures real time, even while a test has frozen the clock
command_hints  lists the commands, and adapts those in hints to the user's command line
extras         says how to install a missing extra of the package
interpreter    starts further Python processes
open_files     raises the limit of open files, and says how much fits into it
code_copy      keeps the code with which a cluster has started, for its later imports
forks          guards objects that belong to one process
signals        lists the signals that ask a process to exit
"""
