"""The ledger: what each leader has acknowledged, and which of these records are lost.

    leader --> its `Row` --> `ledger/broker-N` --> the supervisor --> `LeadershipTree.find_losses`

No injected fault reaches the ledger, so it outlives the logs that it describes. It begins anew when
the cluster starts or is restored.

rows     what a leader writes down, and when
tree     the rule that finds the lost records in the rows of a partition
ranges   unions and differences of ranges of offsets
"""
