"""Issues one node's certificate from a CA on the control machine, or checks a given one.

Arguments:
  directory     orlop_secrets_dir
  node          the node name
  names         addresses and DNS names for which the certificate must be valid
  clients       names that get a client certificate from the generated CA
  given         {"cert": PATH, "key": PATH, "ca": PATH}, or {} to use the generated CA
  client_auth   whether the node's certificate must also work as a client certificate
  installed_ca  the CA file of a running node, or ""

Returns the PEM texts `ca`, `cert` and `key`. It uses `cryptography`, which ansible-core requires.
"""

import ipaddress
import re
from datetime import datetime, timedelta, timezone

from ansible.plugins.loader import action_loader
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CA_LIFETIME = timedelta(days=3650)
LIFETIME = timedelta(days=365)
RENEW_BEFORE = timedelta(days=120)
# The clock of a host may be behind that of the control machine.
BACKDATE = timedelta(hours=1)
SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
PEM = serialization.Encoding.PEM
DNS_NAME = re.compile(r"(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*")
CLIENT_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}")


def now():
    return datetime.now(timezone.utc)


def key_pem(key):
    return key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def alternative_name(text):
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        if not DNS_NAME.fullmatch(text.lower()):
            raise ValueError(f"{text} is neither an IP address nor a DNS name") from None
        return x509.DNSName(text.lower())


def extension(cert, kind, default):
    values = (item.value for item in cert.extensions if isinstance(item.value, kind))
    return list(next(values, default))


def is_valid_for(cert, name):
    names = extension(cert, x509.SubjectAlternativeName, [])
    if isinstance(name, x509.IPAddress):
        return name in names
    accepted = (name.value, "*." + name.value.partition(".")[2])
    return any(isinstance(one, x509.DNSName) and one.value.lower() in accepted for one in names)


def is_issued_by(cert, issuer):
    try:
        cert.verify_directly_issued_by(issuer)
    except (InvalidSignature, TypeError, ValueError):
        return False
    return True


def is_trusted(chain, authorities):
    first, *rest = chain
    if any(is_issued_by(first, authority) for authority in authorities):
        return True
    return bool(rest) and is_issued_by(first, rest[0]) and is_trusted(rest, authorities)


def sign(common_name, key, extensions, ca=None):
    """Returns a certificate from `ca`, a certificate and its key, or else a self-signed CA."""
    is_ca = ca is None
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    issuer, issuer_key = (subject, key) if is_ca else (ca[0].subject, ca[1])
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now() - BACKDATE)
        .not_valid_after(now() + (CA_LIFETIME if is_ca else LIFETIME))
        .add_extension(x509.BasicConstraints(is_ca, 0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
    )
    identifiers = [
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()),
    ]
    for value in identifiers + extensions:
        builder = builder.add_extension(value, critical=False)
    return builder.sign(issuer_key, hashes.SHA256())


def check(label, chain, key, authorities, names, usages):
    """A node keeps its old certificate if the new one is broken, but could not start again."""
    cert = chain[0]
    if cert.public_key() != key.public_key():
        raise ValueError(f"{label} does not belong to its private key")
    for one in chain:
        start, end = one.not_valid_before_utc, one.not_valid_after_utc
        if not start <= now() <= end:
            raise ValueError(f"{label} is valid only from {start} to {end}")
    if not is_trusted(chain, authorities):
        raise ValueError(f"{label} is not issued by the CA; append any intermediate certificates")
    for name in names:
        if not is_valid_for(cert, name):
            raise ValueError(f"{label} lacks the subject alternative name {name.value}")
    for usage, text in usages:
        if usage not in extension(cert, x509.ExtendedKeyUsage, [usage]):
            raise ValueError(f"{label} lacks the extended key usage {text}")


class ActionModule(action_loader.get("orlop_secrets", class_only=True)):
    def prepare(self, args):
        names = list(dict.fromkeys(alternative_name(str(name)) for name in args["names"]))
        given, installed = args["given"], args["installed_ca"]
        label = given.get("cert", f"The certificate of {args['node']}")
        if given:
            authorities, chain = self.certificates(given["ca"]), self.certificates(given["cert"])
            key = self.private_key(given["key"])
        else:
            ca = self.authority(is_in_use=bool(installed))
            # The space keeps this name apart from all user names.
            common_name = f"node {args['node']}"[:64]
            cert, key = self.issue(f"nodes/{args['node']}", common_name, names, ca)
            authorities, chain = [ca[0]], [cert]
            for client in map(str, args["clients"]):
                if not CLIENT_NAME.fullmatch(client):
                    raise ValueError(f"orlop_tls_clients: {client} is not a valid user name")
                self.issue(f"clients/{client}", client, [], ca)

        usages = [(SERVER, "serverAuth")]
        if args["client_auth"]:
            usages.append((CLIENT, "clientAuth"))
        check(label, chain, key, authorities, names, usages)
        if installed and not is_trusted(chain, x509.load_pem_x509_certificates(installed.encode())):
            raise ValueError(
                f"{label} is from a CA that the running node does not trust. Restore "
                "orlop_secrets_dir, or add the CA to orlop_tls_ca_file in a run of its own."
            )
        return {
            "ca": b"".join(cert.public_bytes(PEM) for cert in authorities).decode(),
            "cert": b"".join(cert.public_bytes(PEM) for cert in chain).decode(),
            "key": key_pem(key).decode(),
        }

    def certificates(self, path):
        try:
            return x509.load_pem_x509_certificates(self.read(path))
        except ValueError:
            raise ValueError(f"{path} must contain PEM certificates") from None

    def private_key(self, path):
        try:
            return serialization.load_pem_private_key(self.read(path), password=None)
        except (TypeError, ValueError):
            raise ValueError(f"{path} must contain a PEM key without a passphrase") from None

    def generated_key(self, path):
        if path.exists():
            return self.private_key(path)
        key = ec.generate_private_key(ec.SECP256R1())
        self.write_secret(path, key_pem(key))
        return key

    def authority(self, is_in_use):
        cert_path, key_path = self.directory / "ca.pem", self.directory / "ca.key"
        if cert_path.exists():
            return self.certificates(cert_path)[0], self.private_key(key_path)
        if is_in_use:
            raise ValueError(
                f"{cert_path} is missing, and a new CA would lock out all clients. Restore "
                "orlop_secrets_dir, or stop all nodes to start again with a new CA."
            )
        key = self.generated_key(key_path)
        cert = sign("Orlop cluster CA", key, [])
        self.write(cert_path, cert.public_bytes(PEM))
        return cert, key

    def issue(self, stem, common_name, names, ca):
        """Returns a certificate and its key. Without `names`, it is only for a client."""
        path = self.directory / f"{stem}.pem"
        key = self.generated_key(self.directory / f"{stem}.key")
        if path.exists():
            cert = self.certificates(path)[0]
            if (
                cert.public_key() == key.public_key()
                and is_issued_by(cert, ca[0])
                and set(extension(cert, x509.SubjectAlternativeName, [])) == set(names)
                and cert.not_valid_after_utc - now() > RENEW_BEFORE
            ):
                return cert, key
        extensions = [x509.ExtendedKeyUsage([SERVER, CLIENT] if names else [CLIENT])]
        if names:
            extensions.append(x509.SubjectAlternativeName(names))
        cert = sign(common_name, key, extensions, ca)
        self.write(path, cert.public_bytes(PEM))
        return cert, key
