"""Compares each figure and state word of `kcluster status`, the Overview and the page of groups
with a witness that shares no code with kcluster.

table       each figure, with its witness and its tolerance
phrases     where the figures stand in the text, and which texts have no witness
reading     finds the figures in a text, and all words that `phrases` does not know
tolerances  decides whether a printed figure agrees with measured values
workload    the producers and the groups, which use confluent-kafka
witness     measures the cluster with confluent-kafka, the files and /proc
facts       computes from a measurement what each figure should be
run         takes a cluster through one case
"""
