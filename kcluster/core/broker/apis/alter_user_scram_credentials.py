"""AlterUserScramCredentials (key 51): give users a password for SCRAM, or take it away (KIP-554).

Version 0. The controller decides: see `core/controller/apis/alter_user_scram_credentials.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
