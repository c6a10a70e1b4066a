"""What the test scripts and the benchmarks share. scripts/lib/python.sh runs a file that imports this package.

| Module | Contents |
| --- | --- |
| `process` | `Process`: starts, stops, restarts and measures any program |
| `server` | `Server`: a standalone node, Redis or Valkey |
| `cluster` | `Cluster` and its `Node` |
| `network`, `slow_wire` | `Loopback`, or `Routed` with a network namespace for each node |
| `ports` | `free_port` |
| `resp` | `Connection`, on redis-py |
| `api` | `Api`: HTTP requests |
| `health` | `wait_until_whole` and `wait_until_placed`, for a list of `Api` |
| `wait` | `wait_until` and `eventually` |

rolling-restart.sh runs `api`, `health` and `wait` in an operator's python3, so they need only the standard library
of Python 3.9.
"""
