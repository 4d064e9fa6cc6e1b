"""Waits until an Orlop cluster is ready and in sync."""

import json
import os
import ssl
import time
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: orlop_wait
short_description: Waits until an Orlop cluster is ready and in sync
description:
  - Asks every member, because a node can be ready before its peers have noticed that it is back.
  - Reads the auth token on the host. The task therefore needs no C(no_log), and a failure can
    say what it was waiting for.
  - Uses TLS if the host has a certificate, and presents it to nodes that ask for one.
options:
  endpoint:
    description: Address and port of the node that names the members.
    type: str
    required: true
  members:
    description: Nodes that must be members.
    type: list
    elements: str
    default: []
  absent:
    description: Nodes that must not be members.
    type: list
    elements: str
    default: []
  timeout:
    description: Seconds to wait, not counting the time of O(migration_timeout).
    type: int
    required: true
  migration_timeout:
    description: Seconds to wait while data migrates, or a node loads it or catches up.
    type: int
    required: true
"""

EXAMPLES = """
- name: Wait for the cluster
  orlop_wait:
    endpoint: 10.0.0.1:7700
    timeout: 600
    migration_timeout: 7200
"""

# The token that the node started with; the one in /etc/orlop may be newer.
TOKEN_FILE = "/run/orlop/auth-token"
CA_FILE = "/etc/orlop-ca.pem"
CERT_FILE = "/etc/orlop/tls.pem"
STATUS_PATH = "/cache/cluster/status"
MEMBER_ROLES = ("owner", "standby", "leaving")
REQUEST_SECONDS = 15


class NotYet(Exception):
    """The reason to keep waiting."""


class Migrating(NotYet):
    """Data is being loaded or is moving between nodes, which takes longer the more they hold."""


class Unauthorized(NotYet):
    """The node has another auth token."""


def connection_to(endpoint):
    if not os.path.exists(CERT_FILE):
        return HTTPConnection(endpoint, timeout=REQUEST_SECONDS)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(CA_FILE)
    context.load_cert_chain(CERT_FILE)
    return HTTPSConnection(endpoint, timeout=REQUEST_SECONDS, context=context)


def get(endpoint, path, token=None):
    connection = connection_to(endpoint)
    try:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        body = response.read().decode(errors="replace")
    except (OSError, HTTPException) as error:
        raise NotYet(f"{endpoint} does not respond: {error}") from error
    finally:
        connection.close()
    if response.status != 200:
        kind = Unauthorized if response.status == 401 else NotYet
        if '"LOADING"' in body or '"RECOVERING"' in body:
            kind = Migrating
        raise kind(f"{endpoint}{path} returns {response.status}: {body.strip()}")
    return body


def is_catching_up(issues):
    return " is recovering" in issues or " until it has caught up" in issues


def members_of(status):
    return {node["id"]: node for node in status["nodes"] if node["role"] in MEMBER_ROLES}


def check_view(endpoint, token, params):
    """Checks the cluster as one node sees it, and returns that node's status document."""
    status = json.loads(get(endpoint, STATUS_PATH, token))
    members = members_of(status)
    sync = status["replication"]["sync_status"]
    issues = "; ".join(status["health"]["issues"]) or "no issues"
    down = [name for name, node in members.items() if node["status"] != "alive"]
    if down:
        raise NotYet(f"{endpoint} reports {', '.join(down)} as down ({issues})")
    if sync != "in_sync":
        kind = Migrating if sync == "migrating" or is_catching_up(issues) else NotYet
        raise kind(f"{endpoint} reports replication as {sync} ({issues})")
    for name in params["members"]:
        if name not in members:
            raise NotYet(f"{endpoint} does not list {name} as a member ({issues})")
    for name in params["absent"]:
        if name in members:
            raise NotYet(f"{endpoint} still lists {name} as a member ({issues})")
    return status


def check_cluster(token, params, unauthorized):
    """`unauthorized` collects the endpoints that have refused the token."""
    status = check_view(params["endpoint"], token, params)
    for node in members_of(status).values():
        host = f"[{node['host']}]" if ":" in node["host"] else node["host"]
        endpoint = f"{host}:{node['port']}"
        get(endpoint, "/readyz")
        # Repeated failed logins would make the peer back off, and refuse the right token too.
        if endpoint in unauthorized:
            continue
        try:
            check_view(endpoint, token, params)
        except Unauthorized:
            # While a new token is rolled out, only the readiness of some peers can be read.
            unauthorized.add(endpoint)
    return status


def read_token():
    try:
        with open(TOKEN_FILE, encoding="ascii") as file:
            return file.read().strip()
    except FileNotFoundError as error:
        raise NotYet("orlop.service is not running on this host") from error


def main():
    module = AnsibleModule(
        argument_spec={
            "endpoint": {"type": "str", "required": True},
            "members": {"type": "list", "elements": "str", "default": []},
            "absent": {"type": "list", "elements": "str", "default": []},
            "timeout": {"type": "int", "required": True},
            "migration_timeout": {"type": "int", "required": True},
        },
        supports_check_mode=True,
    )
    remaining = {name: module.params[name] for name in ("timeout", "migration_timeout")}
    unauthorized = set()
    while True:
        started = time.monotonic()
        try:
            status = check_cluster(read_token(), module.params, unauthorized)
            break
        except NotYet as reason:
            time.sleep(1)
            budget = "migration_timeout" if isinstance(reason, Migrating) else "timeout"
            remaining[budget] -= time.monotonic() - started
            if remaining[budget] <= 0:
                seconds = module.params[budget]
                module.fail_json(msg=f"The cluster is not ready after {seconds} s: {reason}")
    owners = [node["id"] for node in status["nodes"] if node["role"] == "owner"]
    module.exit_json(changed=False, owners=owners, replicas=status["replication"]["factor"])


if __name__ == "__main__":
    main()
