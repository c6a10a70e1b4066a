# shellcheck shell=bash
# Sourced by the scripts that drive Docker: ends them with a clear message when Docker cannot be used.

require_docker() {
  if ! command -v docker >/dev/null 2>&1; then
    echo "error: docker is not installed (https://docs.docker.com/get-docker/)." >&2
    echo "       Without Docker: scripts/build-and-run.sh run node-1" >&2
    exit 3
  fi
  if ! docker compose version >/dev/null 2>&1; then
    echo "error: the Docker Compose plugin is not installed (https://docs.docker.com/compose/install/)." >&2
    exit 3
  fi
  if ! docker info >/dev/null 2>&1; then
    echo "error: cannot connect to the Docker daemon. Check that it is running and that $(id -un) has access." >&2
    exit 3
  fi
}

docker_is_usable() {
  docker compose version >/dev/null 2>&1 && docker info >/dev/null 2>&1
}

# Prints the node services that are running; nothing if Docker is unavailable. Call it from the repository root.
running_docker_nodes() {
  docker_is_usable || return 0
  docker compose ps --services --status running | { grep '^node-' || true; } | sort
}

# Prints the host address at which a service's port is published, or fails. Call it from the repository root.
published_address() { # service, container port
  local address pattern='^[^[:space:]]+:[1-9][0-9]*$'
  address=$(docker compose port "$1" "$2") || address=''
  address=${address%%$'\n'*}
  # For a port that is not published, Compose may succeed and print nothing, or port 0.
  if ! [[ $address =~ $pattern ]]; then
    echo "error: Docker reports no address for port $2 of $1. Check that it is running and publishes the port: docker compose ps" >&2
    return 1
  fi
  echo "$address"
}

# Prints "SERVICE CONTAINER_PORT HOST_PORT" for each fixed host port. Standard input is the output of `docker compose config`.
host_ports() {
  awk '/^[a-z]/ { section = $1 }
    section != "services:" { next }
    /^  [^ ]/ { service = $1; sub(/:$/, "", service) }
    $1 == "target:" { target = $2 }
    $1 == "published:" { gsub(/"/, "", $2); print service, target, $2 }'
}

# Prints the password that a running node was started with; nothing if it has none. Call it from the repository root.
node_password() { # service
  # shellcheck disable=SC2016 # the shell in the container expands it
  docker compose exec -T "$1" sh -c 'printf %s "${HYPERCACHE_REQUIREPASS:-}"' </dev/null
}

# The names of this project's volumes that a service's short volume names stand for, as far as they exist.
project_volumes() {
  local project short
  # .env can name the project too.
  project=$(docker compose config | sed -n 's/^name: //p' | tr -d '"')
  for short in "$@"; do
    docker volume ls --quiet \
      --filter "label=com.docker.compose.project=${project:-hypercache}" --filter "label=com.docker.compose.volume=$short"
  done
}
