cluster:
  election_timeout: 5s
