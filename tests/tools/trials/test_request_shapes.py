"""The bytes of these tests are built from the documents that the parsers name."""

import itertools
import random
import struct
import tracemalloc
import zlib

import pytest

from kcluster.tools.trials.request_shapes import RequestShape, ShapeReader
from kcluster.tools.trials.request_shapes.byte_stream import HEAD_BYTES
from kcluster.tools.trials.request_shapes.shape import combine_shapes
from kcluster.tools.trials.request_shapes.sql import PREPARED_STATEMENTS_MAX

CHUNK_BYTES = 64 << 10
SECRET = b"hunter"
LARGE = b"x" * 3 * CHUNK_BYTES
TLS_HELLO = b"\x16\x03\x01\x00\x05hello"


class Response(bytes):
    """Bytes from the server. All other bytes of a conversation are from the program."""


def read_shapes(*conversation, reader=None):
    """Return what the reader says to each chunk from the program."""
    reader = reader or ShapeReader()
    shapes = []
    for chunk in conversation:
        if isinstance(chunk, Response):
            reader.read_response(chunk)
        else:
            shapes.append(reader.read_request(chunk))
    return shapes


def read_names(*conversation):
    return [shape and shape.name for shape in read_shapes(*conversation)]


def last_shape(*conversation):
    shape = read_shapes(*conversation)[-1]
    assert shape is not None
    return shape


def split_at(data, cuts):
    bounds = [0, *sorted(cuts), len(data)]
    return [type(data)(data[start:end]) for start, end in itertools.pairwise(bounds)]


def as_chunks(data):
    return split_at(data, range(CHUNK_BYTES, len(data), CHUNK_BYTES))


def message(kind, body=b""):
    return kind + struct.pack(">i", len(body) + 4) + body


def query(text):
    return message(b"Q", text + b"\0")


def parse(name, text):
    return message(b"P", name + b"\0" + text + b"\0\0\0")


def execute(name, value=SECRET):
    parameters = struct.pack(">hhi", 0, 1, len(value)) + value + b"\0\0"
    return message(b"B", b"\0" + name + b"\0" + parameters) + message(b"E", bytes(5))


SYNC = message(b"S")
READY = Response(message(b"Z", b"I"))
STARTUP = message(b"", b"\0\3\0\0user\0" + SECRET + b"\0\0")
SSL_REQUEST = struct.pack(">ii", 8, 80877103)
GSSENC_REQUEST = struct.pack(">ii", 8, 80877104)
POSTGRES = (STARTUP, Response(message(b"R", bytes(4))), READY)


def packet(payload, sequence_id=0):
    return len(payload).to_bytes(3, "little") + bytes([sequence_id]) + payload


def handshake_response(capabilities=0x200):
    return packet(struct.pack("<I28x", capabilities) + SECRET + b"\0\0", sequence_id=1)


def prepare_ok(statement_id):
    return Response(packet(struct.pack("<xI7x", statement_id), sequence_id=1))


def stmt_execute(statement_id):
    return packet(struct.pack("<BIxI", 0x17, statement_id, 1) + SECRET)


GREETING = Response(packet(b"\x0a8.4.0\0" + bytes(40)))
OK = Response(packet(bytes(7), sequence_id=1))
MYSQL = (GREETING, handshake_response(), Response(packet(bytes(7), sequence_id=2)))


def command(*arguments):
    strings = (b"$%d\r\n%b\r\n" % (len(argument), argument) for argument in arguments)
    return b"*%d\r\n" % len(arguments) + b"".join(strings)


def http_request(start, body=b""):
    return b"%b HTTP/1.1\r\nHost: shop\r\nContent-Length: %d\r\n\r\n%b" % (start, len(body), body)


CONVERSATIONS = {
    "postgres": (
        [
            *(GSSENC_REQUEST, Response(b"N"), SSL_REQUEST, Response(b"N"), STARTUP),
            *(Response(message(b"R", b"\0\0\0\3")), message(b"p", SECRET + b"\0"), READY),
            *(query(b"/* hunter */ begin"), READY),
            *(parse(SECRET, b"INSERT INTO t VALUES ($1)") + SYNC, READY),
            *(execute(SECRET, query(b"COMMIT")) + SYNC, READY),
            *(query(b"SELECT 'a; hunter', $x$; DROP $x$, E'\\'; DROP'"), READY),
            *(query(SECRET), READY),
            *(query(b"DEALLOCATE hunter"), READY),
            *(message(b"C", b"S" + SECRET + b"\0") + SYNC, READY),
            message(b"X"),
        ],
        ["connect", None, None, None, "BEGIN", None, "INSERT", "SELECT", "", None, None, None],
    ),
    "mysql": (
        [
            *(GREETING, handshake_response(), Response(packet(b"\xfeplugin\0", sequence_id=2))),
            *(packet(b"\x03" + SECRET, sequence_id=3), Response(packet(bytes(7), sequence_id=4))),
            *(packet(b"\x0e"), OK),
            *(packet(b"\x16INSERT INTO t VALUES (?)"), prepare_ok(7)),
            *(stmt_execute(7), OK),
            *(packet(b"\x03# hunter\nSELECT 'a\\'; DROP', \"; hunter\""), OK),
            packet(b"\x19\7\0\0\0"),
            packet(b"\x01"),
        ],
        ["connect", None, "PING", None, "INSERT", "SELECT", None, None],
    ),
    "redis": (
        [
            *(command(b"AUTH", SECRET), Response(b"+OK\r\n")),
            *(command(b"CLIENT", b"SETNAME", SECRET), Response(b"+OK\r\n")),
            *(command(b"hset", SECRET, b"", b"\r\n" + command(SECRET)), Response(b":1\r\n")),
            command(b"QUIT"),
        ],
        ["connect", None, "HSET", None],
    ),
    "http": (
        [
            b"POST /hunter HTTP/1.1\r\nExpect: 100-continue\r\ncontent-length: 18\r\n\r\n",
            Response(b"HTTP/1.1 100 Continue\r\n\r\n"),
            b"GET / HTTP/1.1\r\n\r\n",
            b"PUT /?hunter HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
            b"12;a=b\r\nGET / HTTP/1.1\r\n\r\n\r\n0\r\nTrailer: hunter\r\n\r\n",
            http_request(b"DELETE http://shop/hunter"),
        ],
        ["POST", None, "PUT", None, "DELETE"],
    ),
    "lines": (
        [
            *(b"BEGIN\n", Response(b"ok\n")),
            *(b"hunter 1\n", Response(b"ok\n")),
            *(b'COMMIT {"hunter": ', b"1}\n", Response(b"ok\n")),
            b"[1, 2]\n",
        ],
        ["BEGIN", "", "COMMIT", None, ""],
    ),
}


@pytest.mark.parametrize("protocol", CONVERSATIONS)
def test_only_the_start_of_a_request_has_a_shape(protocol):
    conversation, names = CONVERSATIONS[protocol]
    assert read_names(*conversation) == names


def test_digest_does_not_depend_on_the_process():
    assert last_shape(*POSTGRES, query(b"commit;")) == RequestShape("COMMIT", zlib.crc32(b"COMMIT"))


def test_postgres_statement_keeps_its_shape_when_it_is_prepared():
    insert = b"INSERT INTO orders (id) VALUES ($1)"
    simple = query(b"BEGIN; insert into orders(id) values (-1), (NULL)")
    unnamed = parse(b"", b"BEGIN") + execute(b"") + parse(b"", insert) + execute(b"") + SYNC
    prepare = parse(b"S_1", b"BEGIN") + parse(b"S_2", insert) + SYNC
    named_executes = execute(b"S_1") + execute(b"S_2") + SYNC
    batch = query(b"BEGIN") + execute(b"S_2") * 9 + SYNC
    shapes = read_shapes(*POSTGRES, simple, unnamed, prepare, named_executes, batch)[1:]
    shape = shapes[0]
    assert shape.name == "BEGIN+INSERT"
    assert shapes == [shape, shape, None, shape, shape]


def test_postgres_copy_has_a_request_that_ends_its_data():
    data = message(b"d", b"1\n") + message(b"c", b"")
    assert read_names(*POSTGRES, query(b"COPY t FROM STDIN"), data)[1:] == ["COPY", "CopyDone"]


def test_postgres_name_stands_for_its_latest_statement():
    first = parse(b"a", b"BEGIN")
    close = message(b"C", b"Sa\0")
    second = parse(b"a", b"COMMIT")
    names = read_names(*POSTGRES, first, close, execute(b"a"), second, execute(b"a"))
    assert names == ["connect", None, None, "", None, "COMMIT"]


@pytest.mark.parametrize(
    "texts",
    [
        (
            b"UPDATE t SET a = $1 WHERE b IN ($2)",
            b"/* a /* b */ c; */ UPDATE t SET a = $1 WHERE b IN ($2)",
            b"update t set a='it''s' where b in (1, -2.5e-3, NULL) -- trace",
            b"UPDATE t SET a = '2020-01-01'::date WHERE b IN (true, E'a\\'b', $$c$$, 'd\\', x'f')",
        ),
        (b'SAVEPOINT "s140_x1"', b"SAVEPOINT sa_savepoint_2"),
        (b"INSERT INTO t VALUES (now())", b"INSERT INTO t VALUES ('" + LARGE + b"'), (now())"),
    ],
    ids=["literals", "savepoints", "rows"],
)
def test_parameters_do_not_change_the_shape_of_a_statement(texts):
    assert len({last_shape(*POSTGRES, query(text)) for text in texts}) == 1


def test_other_statements_have_other_digests():
    texts = [
        b"INSERT INTO t1 VALUES (1)",
        b"INSERT INTO t2 VALUES (1)",
        b'INSERT INTO "t3" VALUES (1)',
        b'INSERT INTO "t4" VALUES (1)',
        b"SELECT a FROM t WHERE a = 1",
        b"SELECT a FROM t WHERE a > 1",
        b"SELECT a FROM t WHERE a = 1 FOR UPDATE",
        b"SELECT a FROM t WHERE a = 1; COMMIT",
        b"PREPARE TRANSACTION 'a'",
    ]
    assert len({last_shape(*POSTGRES, query(text)).digest for text in texts}) == len(texts)


def test_name_has_at_most_three_verbs():
    text = b"BEGIN; DELETE FROM a; DELETE FROM b; SELECT 1; COMMIT"
    assert last_shape(*POSTGRES, query(text)).name == "BEGIN+DELETE+SELECT"


def test_mysql_statement_keeps_its_shape_when_it_is_prepared():
    text = b"UPDATE `t` SET a = _binary'\\'', b = \"c\" WHERE id = 0x1f"
    prepare = packet(b"\x16UPDATE `t` SET a = ?, b = ? WHERE id = ?")
    refused = (packet(b"\x16SELECT nothing"), Response(packet(b"\xff\x28\x04", sequence_id=1)))
    shape = last_shape(*MYSQL, packet(b"\x03" + text))
    assert shape.name == "UPDATE"
    assert last_shape(*MYSQL, packet(b"\x03\0\1" + text)) == shape
    assert last_shape(*MYSQL, *refused, prepare, prepare_ok(3), stmt_execute(3)) == shape
    assert last_shape(*MYSQL, prepare + stmt_execute(0xFFFFFFFF)) == shape


def test_mysql_query_attributes_and_uploaded_files_are_no_statements():
    assert last_shape(*MYSQL, packet(b"\x03\1\1\0\1\xfe\0\4DROP\1aSELECT 1")).name == ""
    upload = b"".join(packet(b"\x03COMMIT", number % 256) for number in range(2, 300))
    names = read_names(*MYSQL, packet(b"\x03LOAD DATA"), upload, packet(b"\x03COMMIT"))
    assert names == ["connect", "LOAD", None, "COMMIT"]


def test_redis_shape_has_only_the_commands():
    first = command(b"MULTI") + command(b"HSET", b"a", b"b", b"c") + command(b"EXEC")
    second = command(b"multi") + command(b"hset", b"d", b"e", b"f", b"g", b"h") + command(b"exec")
    assert last_shape(first).name == "MULTI+HSET+EXEC"
    assert last_shape(first) == last_shape(command(b"HELLO", b"3") + second)
    assert last_shape(command(b"GET", b"a")).digest != last_shape(command(b"DEL", b"a")).digest


def test_http_digest_has_the_method_and_the_path_without_ids():
    shape = last_shape(http_request(b"PUT /orders/17/items?user=ann"))
    assert shape == last_shape(http_request(b"PUT /orders/a3f/items", b"{}"))
    assert shape == last_shape(http_request(b"PUT /orders/1/items?" + LARGE))
    assert shape.digest != last_shape(http_request(b"PUT /orders/17/notes")).digest
    assert shape.digest != last_shape(http_request(b"POST /orders/17/items")).digest


def test_unknown_protocol_has_the_shape_of_its_first_word():
    assert last_shape(b'{"id": "3fab", "order": 1}') == last_shape(b'{"id": "abc7", "order": 2}')
    assert last_shape(b'{"order": 1}').digest != last_shape(b'{"refund": 1}').digest
    assert read_names(Response(b"220 ready\r\n"), b"PUT 1\n") == ["PUT"]
    assert read_names(b"GET /a\n", Response(b"1\n"), b"PUT /a 2\n") == ["GET", "PUT"]


def test_mongodb_request_id_is_no_word():
    op_msg = struct.pack("<i4s4xi5xiB", 60, b"DROP", 2013, 39, 2) + b"insert\0"
    assert last_shape(op_msg).name == "INSERT"


@pytest.mark.parametrize(
    ("opening", "large_request", "name"),
    [
        (POSTGRES, query(b"INSERT INTO t VALUES ('" + LARGE + b"')"), "INSERT"),
        (POSTGRES, parse(b"", b"SELECT $1") + execute(b"", LARGE) + SYNC, "SELECT"),
        (MYSQL, packet(b"\x03INSERT INTO t VALUES ('" + LARGE + b"')"), "INSERT"),
        ((), command(b"SET", b"a", LARGE), "SET"),
        ((), http_request(b"POST /", LARGE), "POST"),
    ],
    ids=["query", "bind", "mysql", "redis", "http"],
)
def test_large_request_has_its_shape_in_its_first_chunk(opening, large_request, name):
    names = read_names(*opening, *as_chunks(large_request) * 2)
    assert names[-8:] == [name, None, None, None] * 2


@pytest.mark.parametrize(
    ("conversation", "names"),
    [
        ([TLS_HELLO], [None]),
        ([b"PRI * HT", b"TP/2.0\r\n\r\nSM\r\n\r\n"], [None, None]),
        ([SSL_REQUEST, Response(b"S")], ["connect"]),
        ([GSSENC_REQUEST, Response(b"N"), SSL_REQUEST, Response(b"S")], ["connect", None]),
        ([GREETING, handshake_response(0xA00)], [None]),
        ([GREETING, handshake_response(0x220)], [None]),
        ([http_request(b"CONNECT shop:443"), TLS_HELLO], ["CONNECT", None]),
    ],
)
def test_opaque_connection_has_no_requests(conversation, names):
    reader = ShapeReader()
    assert [shape and shape.name for shape in read_shapes(*conversation, reader=reader)] == names
    assert reader.is_opaque
    assert read_shapes(READY, query(b"COMMIT"), reader=reader) == [None]


@pytest.mark.parametrize("protocol", ["postgres", "mysql", "redis", "http"])
def test_shapes_do_not_depend_on_where_chunks_end(protocol):
    conversation, _ = CONVERSATIONS[protocol]
    expected = list(filter(None, read_shapes(*conversation)))
    for seed in range(100):
        rng = random.Random(seed)
        chunks = []
        for data in conversation:
            cuts = rng.sample(range(len(data)), rng.randint(0, len(data)))
            chunks += split_at(data, cuts)
        assert list(filter(None, read_shapes(*chunks))) == expected, seed


@pytest.mark.parametrize("protocol", CONVERSATIONS)
def test_no_parameter_or_password_reaches_a_name(protocol):
    conversation, _ = CONVERSATIONS[protocol]
    for first in range(len(conversation)):
        names = read_names(*conversation[first:])
        assert SECRET.decode() not in str(names).lower()


@pytest.mark.parametrize("protocol", CONVERSATIONS)
def test_reader_accepts_any_bytes(protocol):
    conversation, _ = CONVERSATIONS[protocol]
    for seed in range(300):
        rng = random.Random(seed)
        chunks = list(conversation)
        for position in rng.choices(range(len(chunks)), k=3):
            data = chunks[position]
            start, rest = split_at(data, [rng.randint(0, len(data))])
            noise = rng.choice([rng.randbytes(rng.randrange(40)), bytes(4), b"\xff" * 4])
            chunks[position] = type(data)(start + noise + rest[rng.randrange(5) :])
        for shape in filter(None, read_shapes(*chunks)):
            assert 0 <= shape.digest < (1 << 32), seed


@pytest.mark.parametrize(
    "opening",
    [
        (*POSTGRES, b"Q\x7f\xff\xff\xff"),
        (*MYSQL, b"\xff\xff\xff\0\x16"),
        (b"*1\r\n$999999999\r\n",),
        (b"GET /",),
        (TLS_HELLO,),
        (),
    ],
)
def test_endless_request_and_response_are_not_kept(opening):
    chunk = LARGE[:CHUNK_BYTES]
    conversation = [*opening, *[chunk, Response(chunk)] * 100]
    tracemalloc.start()
    try:
        read_shapes(*conversation)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 4 * CHUNK_BYTES + 4 * HEAD_BYTES


def test_only_the_oldest_of_too_many_prepared_statements_is_forgotten():
    parses = [parse(b"%d" % number, b"COMMIT") for number in range(PREPARED_STATEMENTS_MAX + 1)]
    assert read_names(*POSTGRES, *parses, execute(b"0"), execute(b"1"))[-2:] == ["", "COMMIT"]


def test_a_statement_has_the_same_digest_with_and_without_a_begin_ahead_of_it():
    select = RequestShape("SELECT", 7)
    assert combine_shapes([RequestShape("BEGIN", 1), select]) == RequestShape("BEGIN+SELECT", 7)


def test_the_prefix_of_a_key_tells_commands_of_redis_apart():
    def shape_of(key):
        command = b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$1\r\n1\r\n" % (len(key), key)
        return ShapeReader().read_request(command)

    assert shape_of(b"order:17") == shape_of(b"order:ada") != shape_of(b"heartbeat")
    assert shape_of(b"ada") == shape_of(b"17:total")


HSET = b"*4\r\n$4\r\nHSET\r\n$1\r\nk\r\n$1\r\nf\r\n$1\r\nv\r\n"
SETINFO = b"*2\r\n$6\r\nCLIENT\r\n$7\r\nSETINFO\r\n"
POST = b"POST /orders HTTP/1.1\r\nContent-Length: 0\r\n\r\n"


@pytest.mark.parametrize(
    ("sent", "responses", "errors"),
    [
        (HSET, [b"-WRONGTYPE wrong kind\r\n"], [b"WRONGTYPE wrong kind"]),
        (HSET, [b"+OK\r\n+QUEUED\r\n*1\r\n-OOM full\r\n"], [b"OOM full"]),
        (HSET, [b"-ERR unknown, with args beginning with: 'secret'\r\n"], [b"ERR unknown"]),
        (HSET, [b":-1\r\n"], [b""]),
        (HSET, [b"$4\r\n-1.5\r\n"], [b""]),
        (HSET, [b"$4\r\n", b"-1.5\r\n"], [b"", b""]),
        (SETINFO, [b"-ERR unknown subcommand\r\n"], [b""]),
        (POST, [b"HTTP/1.1 401 Unauthorized\r\n\r\n"], [b"401 Unauthorized"]),
        (POST, [b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 500 in a body"], [b"", b""]),
        (b"PUBLISH something\n", [b"-1\r\n"], [b""]),
    ],
)
def test_an_error_response_is_recognised_and_data_that_looks_like_one_is_not(
    sent, responses, errors
):
    reader = ShapeReader()
    reader.read_request(sent)
    assert [reader.read_response(chunk) for chunk in responses] == errors
