"""Mutual TLS 1.3 between the holders of a cluster's heartbeat key.

Python's ssl has no pre-shared keys before 3.13. So each heartbeat key yields one Ed25519 key and one self-signed
certificate, which are the same on all members, and nothing else is trusted.
"""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Sequence

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from vyos_agent import syscalls

INFO = b"vyos-cluster connection sync v1"
"""HKDF's context string (RFC 5869). The TLS key is derived, so that only heartbeats use the heartbeat key directly."""


class Credentials:
    """The TLS contexts of one cluster. They authenticate with the first key, and accept peers with any of the keys."""

    def __init__(self, keys: Sequence[bytes]) -> None:
        self.keys = tuple(keys)
        pairs = [_derive(key) for key in keys]
        self.trusted = frozenset(certificate.public_bytes(serialization.Encoding.DER) for _, certificate in pairs)
        own_key, own_certificate = pairs[0]
        self.server = self._context(ssl.PROTOCOL_TLS_SERVER, own_key, own_certificate)
        self.server.num_tickets = 0
        self.client = self._context(ssl.PROTOCOL_TLS_CLIENT, own_key, own_certificate)

    def _context(self, side: ssl._SSLMethod, key: Ed25519PrivateKey, certificate: x509.Certificate) -> ssl.SSLContext:
        context = ssl.SSLContext(side)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(cadata=b"".join(self.trusted))
        pem = serialization.Encoding.PEM
        secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        with open(syscalls.memfd_create("key"), "wb", buffering=0) as file:  # ssl reads keys only from files
            file.write(secret + certificate.public_bytes(pem))
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
        return context


def _derive(heartbeat_key: bytes) -> tuple[Ed25519PrivateKey, x509.Certificate]:
    key = Ed25519PrivateKey.from_private_bytes(HKDFExpand(hashes.SHA256(), 32, INFO).derive(heartbeat_key))
    # OpenSSL looks certificates up by name.
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, key.public_key().public_bytes_raw().hex())])
    # The certificate never expires, because a router may start with any time on its clock.
    since = datetime.datetime(1970, 1, 1)
    until = datetime.datetime(9999, 12, 31, 23, 59, 59)
    builder = x509.CertificateBuilder(
        issuer_name=name,
        subject_name=name,
        public_key=key.public_key(),
        serial_number=1,
        not_valid_before=since,
        not_valid_after=until,
    )
    return key, builder.sign(key, algorithm=None)
