"""The base class of the actions that keep files in orlop_secrets_dir on the control machine."""

import os
import tempfile
from pathlib import Path

from ansible.errors import AnsibleError
from ansible.parsing.vault import is_encrypted
from ansible.plugins.action import ActionBase
from ansible.utils.display import Display


class ActionModule(ActionBase):
    """Subclasses implement `prepare`, and raise ValueError for bad input.

    Their results hold secrets, so their tasks need no_log. That would also hide an error, which is
    therefore returned as `problem` for the next task to report. It must never contain a secret.
    """

    _requires_connection = False

    def run(self, tmp=None, task_vars=None):
        super().run(tmp, task_vars)
        self.directory = Path(self._task.args["directory"])
        self.changed = False
        try:
            result = self.prepare(self._task.args)
        except (AnsibleError, OSError, ValueError) as error:
            return {"changed": self.changed, "problem": str(error)}
        return {"changed": self.changed, "problem": "", **result}

    def read(self, path):
        """Returns the bytes of a file, decrypted if it is a vault."""
        data = Path(path).read_bytes()
        return self._loader._vault.decrypt(data) if is_encrypted(data) else data

    def write(self, path, data):
        """Replaces a file atomically, except in check mode."""
        self.changed = True
        if self._task.check_mode:
            return
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.parent.mkdir(mode=0o700, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(file.name, path)

    def write_secret(self, path, data):
        # Ansible has no public interface to the vault password of the current run.
        vault = self._loader._vault
        if not vault.secrets:
            Display().warning(f"{path} is not encrypted, because this run has no vault password")
        self.write(path, vault.encrypt(data) if vault.secrets else data)
