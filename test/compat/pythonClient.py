"""Evaluates each line of its input with the example client, and prints the result as one line."""
import json
import sys

import orlop

token, *urls = sys.argv[1:]
db = [orlop.Client(urls, token, database, timeout=60) for database in range(3)]
ports = []
plain_call = orlop.Connection.call


def recording_call(self, opcode, *args, **fields):
    response = plain_call(self, opcode, *args, **fields)
    if opcode in (orlop.GET, orlop.SET):
        ports.append(self.socket.sock.getpeername()[1])
    return response


orlop.Connection.call = recording_call


def served_by(client, names):
    """For each name, the ports of the nodes that took its write and its read."""
    pairs = []
    for name in names:
        client.set(name, name)
        written_to = ports[-1]
        assert client.get(name) == name
        pairs.append([written_to, ports[-1]])
    return pairs


def owners_in(table, database, names):
    client = orlop.Client([], database=database)
    client.table = json.loads(table)
    return [client.owners(name) for name in names]


for line in sys.stdin:
    try:
        print(repr(eval(line)), flush=True)
    except Exception as error:
        print("an error:", repr(error), flush=True)
