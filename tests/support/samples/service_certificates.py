"""The files of a sidecar with mutual TLS."""

from pathlib import Path

from samples.certificates import Identity, identity


def issue(folder: Path, name: str, issuer: Identity, *trusted: Identity) -> list[str]:
    """Write a new certificate for a name, its key and the authorities; return the flags."""
    own = identity(name, issuer)
    files = {
        "cert": own.public,
        "key": own.pem.removesuffix(own.public),
        "ca": b"".join(each.public for each in trusted or [issuer]),
    }
    folder.mkdir(exist_ok=True)
    for kind, content in files.items():
        (folder / kind).write_bytes(content)
    return [word for kind in files for word in (f"--tls-{kind}", str(folder / kind))]
