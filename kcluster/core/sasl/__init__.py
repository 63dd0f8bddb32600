"""Clients authenticate with SASL. Each mechanism is a state machine without any I/O.

    token of the client --> exchange.evaluate --> Challenge, AuthSuccess, AuthFailure
                                                  or SlowCredentialCheck

mechanism_results
            these results
scram       SCRAM-SHA-256 and SCRAM-SHA-512
plain       PLAIN
oauth       OAUTHBEARER; `json_web_tokens` reads its tokens, and `jwt_keys` checks their signatures
"""
