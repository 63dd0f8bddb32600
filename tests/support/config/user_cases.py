"""Settings that name users, with Kafka's answers. tests/compat/java/test_authentication_rules.py
asks Kafka."""

from __future__ import annotations

from typing import Final

SUPER_USERS: Final = {
    **dict.fromkeys(["", "User:alice", " User:a ; ;User:CN=b,OU=c;", "Group:a", "User:a,b"], True),
    **dict.fromkeys(["alice", "User:alice;bob", "CN=alice,OU=Dev"], False),
}
"""Whether Kafka accepts each value."""

REFUSED: Final = "refused"
ALICE: Final = "CN=Alice Smith,OU=Dev,O=Example"
JORG: Final = "CN=Jörg,OU=Dev"

MAPPED: Final = [
    ("DEFAULT", ALICE, ALICE),
    ("DEFAULT", "CN=a\nb", "CN=a\nb"),
    ("RULE:^CN=(.*?),.*$/$1/", ALICE, "Alice Smith"),
    ("RULE:^CN=(.*?),OU=(.*?),.*$/$2-$1/L", ALICE, "dev-alice smith"),
    ("RULE:^CN=(.*?),.*$/$1/U, DEFAULT", ALICE, "ALICE SMITH"),
    (r"RULE:^CN=(.*?),OU=Ops.*$/$1/ , , RULE:^.*OU=(\w+).*$/$1/", ALICE, "Dev"),
    (r"RULE:^CN=(?<who>\w+).*$/${who}/", ALICE, "Alice"),
    (r"RULE:^CN=(?<c>.)\k<c>.*$/${c}/", "CN=aab", "a"),
    (r"RULE:^CN=(\w+).*$/$1@$2\/\$1/", ALICE, "Alice@$2/$1"),
    (r"RULE:^CN=(\w+).*$/$10/", ALICE, "Alice0"),
    (r"RULE:^CN=(\w+).*$/$1/", JORG, "J"),
    (r"RULE:^CN=(\w+),.*$/$1/, DEFAULT", JORG, JORG),
    (r"RULE:^CN=(\d+)$/$1/, DEFAULT", "CN=१", "CN=१"),
    (r"RULE:^CN=(\S+)$/$1/", "CN=a\xa0b", "a\xa0b"),
    ("RULE:(?i)^cn=(JÖRG),.*$/$1/, DEFAULT", JORG, JORG),
    ("RULE:^(?i)cn=([a-z]+).*$/$1/", ALICE, "Alice"),
    (r"RULE:^CN=(\p{Alpha}+)[\p{Space}\p{Punct}].*$/$1/", ALICE, "Alice"),
    (r"RULE:^\QCN=a.\E(.*)\z/$1/", "CN=a.b", "b"),
    (r"RULE:^\QCN=a.\E(.*)\z/$1/, DEFAULT", "CN=axb", "CN=axb"),
    (r"RULE:^CN=([\w-.]+)\Z/$1/", "CN=a-b.c", "a-b.c"),
    (r"RULE:^CN=([]|~&-]+)[^]]$/$1/", "CN=]|~-x", "]|~-"),
    (r"RULE:^CN=(\w+)\b.*$/$1/", ALICE, "Alice"),
    ("RULE:(.*)/<$1>/", "CN=a", "<CN=a><>"),
    ("RULE:(.*?)/$1_/", "CN=a", "_C_N_=_a_"),
    ("RULE:CN=Alice/alice/", ALICE, REFUSED),
    *((rules, ALICE, REFUSED) for rules in (
        "default", "DEFAULT/L", "RULE:CN=(.*)/$1", "rule:a/b/", "RULE:a/b/L/U", "RULE:(/b/",
        "DEFAULT x", "RULE:(?P<a>.+)/a/", "RULE:(?#a).+/a/", "RULE:.{,99}/a/", "RULE:.+/a$/",
        "RULE:.+/$1/", "RULE:(.+)/${b}/", r"RULE:(.+)/\$2/",
    )),
]  # fmt: skip
"""Rules, a subject, and its user."""

UNSUPPORTED: Final = [
    (r"RULE:^CN=(\p{L}+),.*$/$1/", JORG, r"support \p{L}"),
    (r"RULE:^CN=([\w&&[^b]]+).*$/$1/", ALICE, "support &&"),
    ("RULE:^CN=([a-z[A-Z]]+).*$/$1/", ALICE, "support ["),
    (r"RULE:^CN=(\w+)\h.*$/$1/", ALICE, r"support \h"),
    (r"RULE:^CN=(\w+)\v?.*$/$1/", ALICE, r"support \v"),
    (r"RULE:(?U)^CN=(\w+).*$/$1/", JORG, "support (?U)"),
    (r"RULE:^CN=(?i)(\w+).*$/$1/", ALICE, "flags not at the start"),
    (r"RULE:^CN=(.+?)\b.*$/$1/", JORG, "only to ASCII"),
    (r"RULE:^CN=(\w*)*.*$/$1/", ALICE, "can be empty"),
    ("RULE:^(?!(C)X).*$/a$1/", ALICE, "in a lookaround"),
    ("RULE:(.*?)/$1_/", "CN=\U0001f600", "above U+FFFF"),
    ("RULE:^CN=(.*)$/$1/, DEFAULT", "CN=a\rb", "line end"),
]
"""Rules and a subject for which Kafka has a user, and a part of kcluster's reason to refuse."""
