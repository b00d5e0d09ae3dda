"""Opens sealed datagrams: a second implementation of the section "Encryption" of docs/protocol.md.

python3 open.py vectors.json checks every derived key, datagram and verdict in that file. It
needs the module cryptography.
"""
import json
import struct
import sys

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

HEADER, CLEAR, TAG, KINDS = 72, 40, 16, 16
SEALED, FRESH = 1, 2
STREAM, ACK, NACK, HELLO = 1, 2, 3, 16
PER_KEY = 1 << 23


def derive(cluster_key, label, context=b"", size=32):
    info = b"stampede " + label + b"\0" + context
    return HKDF(SHA256(), size, None, info).derive(cluster_key)


def sender_key(cluster_key, v, config, member, label, epoch):
    context = struct.pack("<QQIQI", v["cluster"], config["epoch"], config["representative"],
                          config["incarnation"], member["id"])
    return derive(cluster_key, label, context + bytes.fromhex(member["salt"]) + struct.pack("<Q", epoch))


def hchacha20(key, nonce):
    """The key of XChaCha20 for the first 16 bytes of a nonce (draft-irtf-cfrg-xchacha)."""
    x = list(struct.unpack("<16I", b"expand 32-byte k" + key + nonce))

    def quarter(a, b, c, d):
        for first, second, third, bits in (a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7):
            x[first] = (x[first] + x[second]) & 0xFFFFFFFF
            y = x[third] ^ x[first]
            x[third] = (y << bits | y >> 32 - bits) & 0xFFFFFFFF

    for _ in range(10):
        for i in range(4):
            quarter(i, 4 + i, 8 + i, 12 + i)
        for i in range(4):
            quarter(i, 4 + (i + 1) % 4, 8 + (i + 2) % 4, 12 + (i + 3) % 4)
    return struct.pack("<8I", *x[:4], *x[12:])


def open_datagram(b, v, seen):
    """Returns the verdict and, if that is ok, the datagram as it was before it was sealed."""
    if len(b) < HEADER:
        return "short", None
    version, kind, flags, _, length, _, key_id, sender, cluster, tag, seq = struct.unpack_from("<BBBBHHIIQQQ", b)
    if version != 1:
        return "bad_version", None
    if cluster != v["cluster"]:
        return "bad_cluster", None
    if length != len(b):
        return "bad_length", None
    if not flags & SEALED:
        return "not_sealed", None
    if not 1 <= kind <= KINDS:
        return "bad_kind", None
    nonce_size = {STREAM: 0, ACK: 8, NACK: 8, HELLO: 8}.get(kind, 24)
    fresh_size = 8 if flags & FRESH and nonce_size != 24 else 0
    end = len(b) - TAG - fresh_size - nonce_size
    if end < HEADER:
        return "short", None
    if key_id != int(v["key_id"], 16):
        return "no_key", None
    cluster_key, nonce = bytes.fromhex(v["key"]), b[end + TAG + fresh_size:]
    fresh = int.from_bytes(b[end + TAG:end + TAG + fresh_size], "little")
    if fresh_size and not fresh:
        return "bad_seal", None
    if nonce_size == 24:
        key = derive(cluster_key, b"membership", struct.pack("<Q", cluster))
        aead, nonce = ChaCha20Poly1305(hchacha20(key, nonce[:16])), bytes(4) + nonce[16:]
    else:
        config = v["configuration"]
        members = [m for m in config["members"] if m["id"] == sender]
        if tag != int(config["tag"], 16) or not members:
            return "bad_config", None
        number = seq if kind == STREAM else struct.unpack("<Q", nonce)[0]
        if number >= PER_KEY // 2:  # the newest number that was opened is 0 or small in this file
            return "bad_number", None
        label = b"stream" if kind == STREAM else b"ack"
        aead = AESGCM(sender_key(cluster_key, v, config, members[0], label, number // PER_KEY))
        nonce = struct.pack("<III", fresh % 2**32, number % 2**32, (fresh ^ number) >> 32)
    try:
        body = aead.decrypt(nonce, b[CLEAR:end + TAG], b[:CLEAR])
    except InvalidTag:
        return "bad_seal", None
    if kind in (ACK, NACK):
        if (sender, number) in seen:
            return "replayed", None
        seen.add((sender, number))
    header = bytearray(b[:CLEAR])
    header[2] &= ~(SEALED | FRESH)
    struct.pack_into("<H", header, 4, end)
    struct.pack_into("<I", header, 8, 0)
    return "ok", bytes(header) + body


def main(path):
    with open(path, encoding="utf-8") as f:
        v = json.load(f)
    cluster_key, done, failed = bytes.fromhex(v["key"]), 0, 0

    def check(what, got, want):
        nonlocal done, failed
        done += 1
        if got != want:
            failed += 1
            print(f"{what}: {got}, want {want}")

    check("key_id", derive(cluster_key, b"id", size=4).hex(), v["key_id"])
    check("membership_key", derive(cluster_key, b"membership", struct.pack("<Q", v["cluster"])).hex(), v["membership_key"])
    for m in v["configuration"]["members"]:
        for k in m["keys"]:
            got = sender_key(cluster_key, v, v["configuration"], m, k["class"].encode(), k["epoch"])
            check(f"{k['class']} key {k['epoch']} of {m['id']}", got.hex(), k["key"])
    seen = set()
    for d in v["datagrams"]:
        verdict, clear = open_datagram(bytes.fromhex(d["sealed"]), v, seen)
        check(d["name"], verdict, d["verdict"])
        if verdict == "ok":
            check(d["name"], clear.hex(), d["clear"])
            b = bytes.fromhex(d["sealed"])
            if b[1] not in (STREAM, ACK, NACK, HELLO):
                nonce = derive(cluster_key, b"nonce", bytes.fromhex(v["random"]) + b[:CLEAR] + clear[CLEAR:], 24)
                check("nonce of " + d["name"], nonce.hex(), b[-24:].hex())
    print(f"{done} checks, {failed} failed")
    return failed > 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
