"""The tools are programs that use a cluster through the library, each for a command.

bench/   measures how fast a cluster writes and reads records
chaos/   runs faults and scenarios under a load, and checks every replica afterwards
copy/    copies topics between two Kafka clusters
trials/  finds out whether a program of the user loses, duplicates or reorders records
learn/   teaches Kafka in lessons on a real cluster
"""
