"""A partition is replicated by its leader, which pushes batches that its followers acknowledge.

Begin with `replica.py`: it has the log and the role of a partition on one broker.

    leader                 the leader's state: ISR and high watermark
    follower_progress, push_stream
                           what a leader knows about one follower, and about the stream to it
    follower_state         the follower's state
    push_sessions          the leader's side of the connection: what to push, and when
    follower               the follower's side: opens streams, appends, truncates, acknowledges
    throttle               limits for replicas that are not in sync (KIP-73)
"""
