# Three peers that form one cluster. With the first command, lookups survive the loss of two peers,
# but may then be out of date. docs/configuration.md#recommended-settings helps you decide.
#
#   echo LOOKUPD_ON_NO_QUORUM=stale >>.env
#   docker compose build                           or docker-compose, if that is what you have
#   docker compose up -d
#   curl localhost:4161/lookup?topic=orders        any of 4161, 4261, 4361
#
# 'make up' builds with this host's Go instead, and pulls nothing. docs/install-other.md#containers shows how to run
# lookupctl, save a backup, and use another image.
#
# With nsqd and nsqadmin (http://localhost:4171):
#
#   docker compose --profile nsq up -d
#
# Consumers on this host then ask localhost:4164 (or 4264, 4364).
#
# Where nsqio/nsq cannot be pulled: ./deploy/image.sh --nsq, and NSQ_IMAGE=lookupd-nsq:dev.
#
# With Prometheus (http://localhost:9090) that has the alerts, and Grafana with the
# dashboard (http://localhost:3000): --profile monitoring. Its images are pulled,
# unless PROMETHEUS_IMAGE and GRAFANA_IMAGE name others.
#
# The service "secrets" makes certificates and a gossip key at the first start, in
# a volume that the peers share; without them nobody may take part. The CA's key stays
# in that volume for renewals, and the peers cannot read it.

# Ports are published on loopback. PUBLISH_ADDRESS=0.0.0.0 opens them to other hosts,
# past most firewalls: Docker's rules come first.

x-common: &common
  restart: unless-stopped
  mem_limit: 512m
  environment: &environment {GOMEMLIMIT: 384MiB} # three quarters, so that Go collects garbage in time
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: {driver: json-file, options: {max-size: 10m, max-file: "3"}}

x-peer-mounts:
  - &secrets secrets:/run/secrets:ro
  - &hide-ca-key /dev/null:/run/secrets/lookupd/ca-key.pem:ro

x-peer: &peer
  <<: *common
  image: ${LOOKUPD_IMAGE:-lookupd:dev}
  # The same line on each. The node name is the host name.
  command: >-
    /lookupd -bootstrap-expect=3 -join=lookupd-a,lookupd-b,lookupd-c -network-http-address=host=0.0.0.0:4164
    -secrets-dir=/run/secrets/lookupd
  environment:
    <<: *environment
    # These come from .env or your shell. Without a value there, the peers do not get them.
    LOOKUPD_ON_NO_QUORUM:
    LOOKUPD_REPAIR_STARTING_NSQDS:
    LOOKUPD_REPAIR_CHANNELS:
    LOOKUPD_WAIT_FOR_COMMIT:
  depends_on:
    secrets-mount-point: {condition: service_completed_successfully}
  # Unlike the image's check, this one fails until the cluster has formed, so "up --wait" and the nsqds wait for that.
  healthcheck: {test: [CMD, /lookupctl, status, --local, --quiet]}
  read_only: true
  stop_grace_period: 10s

x-nsqd: &nsqd
  <<: *common
  image: ${NSQ_IMAGE:-nsqio/nsq:v1.3.0}
  profiles: [nsq]
  depends_on: &all-peers
    lookupd-a: {condition: service_healthy}
    lookupd-b: {condition: service_healthy}
    lookupd-c: {condition: service_healthy}
  # The broadcast address is the host name, so consumers on this network find it.
  command: >-
    /nsqd -data-path=/data
    -lookupd-tcp-address=lookupd-a:4160 -lookupd-tcp-address=lookupd-b:4160 -lookupd-tcp-address=lookupd-c:4160
  healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:4151/ping"], interval: 5s, timeout: 3s}

# Consumers on the Docker host cannot reach nsqd-1:4150, but the published port.
x-address: &address
  <<: *common
  image: ${LOOKUPD_IMAGE:-lookupd:dev}
  profiles: [nsq]
  # The peer gives its admin token only within its network namespace. Sharing that also makes Compose 2 restart the
  # job after the peer, which a depends_on would turn off. The job is retried until the peer serves.
  network_mode: service:lookupd-a
  read_only: true
  restart: on-failure
  healthcheck: {disable: true}

x-secrets-job: &secrets-job
  <<: *common
  image: ${LOOKUPD_IMAGE:-lookupd:dev}
  read_only: true
  network_mode: none
  restart: "no"
  healthcheck: {disable: true}

services:
  secrets:
    <<: *secrets-job
    # The image's user owns /data, and so the volume.
    command: /lookupctl secrets init --if-absent /data/lookupd
    volumes: ["secrets:/data"]
  # In a read-only volume, Docker can hide only a file that exists. If you have taken ca-key.pem out of the volume,
  # this job's mount leaves an empty file in its place, so that the peers start. The command does not matter.
  secrets-mount-point:
    <<: *secrets-job
    command: /lookupctl --version
    volumes: ["secrets:/data", "/dev/null:/data/lookupd/ca-key.pem:ro"]
    depends_on:
      secrets: {condition: service_completed_successfully}

  lookupd-a:
    <<: *peer
    hostname: lookupd-a
    volumes: ["lookupd-a:/data", *secrets, *hide-ca-key]
    ports:
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_A_TCP:-4160}:4160"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_A_HTTP:-4161}:4161"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_A_HOST:-4164}:4164"
  lookupd-b:
    <<: *peer
    hostname: lookupd-b
    volumes: ["lookupd-b:/data", *secrets, *hide-ca-key]
    ports:
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_B_TCP:-4260}:4160"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_B_HTTP:-4261}:4161"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_B_HOST:-4264}:4164"
  lookupd-c:
    <<: *peer
    # This builds the image for all services. On the first one, it would keep Compose 1 from pulling a LOOKUPD_IMAGE.
    build: .
    hostname: lookupd-c
    volumes: ["lookupd-c:/data", *secrets, *hide-ca-key]
    ports:
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_C_TCP:-4360}:4160"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_C_HTTP:-4361}:4161"
      - "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_C_HOST:-4364}:4164"

  nsqd-1:
    <<: *nsqd
    hostname: nsqd-1
    volumes: ["nsqd-1:/data"]
    ports: ["${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_NSQD_1_TCP:-4150}:4150", "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_NSQD_1_HTTP:-4151}:4151"]
  nsqd-2:
    <<: *nsqd
    hostname: nsqd-2
    volumes: ["nsqd-2:/data"]
    ports: ["${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_NSQD_2_TCP:-4250}:4150", "${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_NSQD_2_HTTP:-4251}:4151"]
  nsqd-1-on-host:
    <<: *address
    command: /lookupctl nsqd address nsqd-1:4150 host 127.0.0.1:${PORT_NSQD_1_TCP:-4150} --http-port=${PORT_NSQD_1_HTTP:-4151}
  nsqd-2-on-host:
    <<: *address
    command: /lookupctl nsqd address nsqd-2:4150 host 127.0.0.1:${PORT_NSQD_2_TCP:-4250} --http-port=${PORT_NSQD_2_HTTP:-4251}
  nsqadmin:
    <<: *common
    image: ${NSQ_IMAGE:-nsqio/nsq:v1.3.0}
    profiles: [nsq]
    depends_on: *all-peers
    command: >-
      /nsqadmin
      -lookupd-http-address=lookupd-a:4161 -lookupd-http-address=lookupd-b:4161 -lookupd-http-address=lookupd-c:4161
    healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:4171/ping"], interval: 5s, timeout: 3s}
    ports: ["${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_NSQADMIN:-4171}:4171"]

  prometheus:
    <<: *common
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    profiles: [monitoring]
    # The image's own command reads /etc/prometheus/prometheus.yml.
    volumes: ["./deploy/prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]
    ports: ["${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_PROMETHEUS:-9090}:9090"]
  grafana:
    <<: *common
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    profiles: [monitoring]
    # Whoever reaches the port may look, and nobody may change: it is a demonstration.
    environment:
      <<: *environment
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      # By default, Grafana creates the user admin with the password admin, and accepts it in a header too.
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/lookupd.json:/etc/grafana/dashboards/lookupd.json:ro
    ports: ["${PUBLISH_ADDRESS:-127.0.0.1}:${PORT_GRAFANA:-3000}:3000"]

volumes:
  secrets:
  lookupd-a:
  lookupd-b:
  lookupd-c:
  nsqd-1:
  nsqd-2:
  prometheus:
