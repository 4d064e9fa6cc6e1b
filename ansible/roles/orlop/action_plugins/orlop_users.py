"""Turns orlop_users into the entries of the users file, and generates and rotates API keys.

Arguments:
  directory  orlop_secrets_dir
  users      orlop_users
  installed  the users file of a running node, or ""
  rotate     optional: {"user": NAME, "step": "add", "retire" or "forget"}

Returns `users`, with hashes instead of keys. With `rotate` it also returns that user's `new_key`,
and the `old_key` if it is known. "retire" leaves the old key out of `users`, but only "forget"
deletes it, so that an interrupted run can still check that the nodes refuse it.
"""

import hashlib
import re
import secrets

import yaml
from ansible.plugins.loader import action_loader

FIELDS = ("roles", "api_keys", "password", "disabled")
# A name also becomes a file name.
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}")
API_KEY = re.compile(r"[!-~]{32,1024}")


def hash_of(key):
    return "sha256:" + hashlib.sha256(key.encode()).hexdigest()


def new_key():
    return "orlop_" + secrets.token_urlsafe(32)


def check_user(name, user):
    """Checks what could put a secret on a host. The node checks the rest."""
    if not isinstance(name, str) or not NAME.fullmatch(name):
        raise ValueError(f"orlop_users: {name} must be 1 to 64 letters, digits and _ . @ -")
    if not isinstance(user, dict) or "roles" not in user or set(user) - set(FIELDS):
        raise ValueError(f"orlop_users.{name} needs roles, and may have {', '.join(FIELDS[1:])}")
    keys = user.get("api_keys", [])
    is_list = isinstance(keys, list) and len(keys) <= 2
    if not is_list or not all(isinstance(key, str) and API_KEY.fullmatch(key) for key in keys):
        raise ValueError(
            f"orlop_users.{name}.api_keys must list at most two keys of 32 to 1024 visible "
            "ASCII characters; define them in the vault"
        )
    if not str(user.get("password", "scrypt:")).startswith("scrypt:"):
        raise ValueError(f"orlop_users.{name}.password must be a hash from orlop user passwd")


def check_rotation(users, name, step):
    user = users.get(name)
    if user is None or user.get("disabled"):
        raise ValueError(f"orlop_rotate_user {name} is not an enabled user of orlop_users")
    expected, text = (2, "[new, old]") if step == "add" else (1, "[new]")
    if "api_keys" in user and len(user["api_keys"]) != expected:
        raise ValueError(f"For this step, first set orlop_users.{name}.api_keys to {text}")


class ActionModule(action_loader.get("orlop_secrets", class_only=True)):
    def prepare(self, args):
        users, rotate = args["users"], args.get("rotate")
        if not isinstance(users, dict):
            raise ValueError("orlop_users must be a mapping from names to users")
        for name, user in users.items():
            check_user(name, user)
        if rotate:
            check_rotation(users, rotate["user"], rotate["step"])
        installed = (yaml.safe_load(args["installed"]) or {}).get("users") or {}

        result = {"users": {}}
        for name, user in users.items():
            step = rotate["step"] if rotate and rotate["user"] == name else None
            entry = dict(user)
            keys = entry.pop("api_keys", None)
            if keys is None:
                keys = self.generated_keys(name, installed.get(name, {}).get("keys", []), step)
            if step:
                result.update(zip(("new_key", "old_key"), keys))
            if keys:
                entry["keys"] = [hash_of(key) for key in (keys[:1] if step == "retire" else keys)]
            result["users"][name] = entry
        return result

    def generated_keys(self, name, installed_hashes, step):
        """Returns the user's keys, newest first."""
        path = self.directory / "api-keys" / name
        stored = self.read(path).decode().split() if path.exists() else []
        # With a lost or outdated directory, the run would revoke the key that is in use.
        if installed_hashes and installed_hashes[0] not in map(hash_of, stored):
            raise ValueError(
                f"{path} lacks the newest API key that the node has for {name}. Restore "
                "orlop_secrets_dir, or run site.yml once without this user to revoke its keys."
            )
        keys = stored or [new_key()]
        if step == "add" and len(stored) == 1:
            keys = [new_key(), *stored]
        if step == "forget":
            keys = keys[:1]
        if keys != stored:
            self.write_secret(path, "".join(f"{key}\n" for key in keys).encode())
        return keys
