# Everything together: three lookupd peers, two nsqds, nsqadmin, Prometheus with the alerts,
# and Grafana with the dashboard. Needs Docker Compose 2.24 or later.
# With the first command, lookups survive the loss of two peers, but may then be out of date.
# docs/configuration.md#recommended-settings helps you decide.
# In the root of the repository:
#
#   echo LOOKUPD_ON_NO_QUORUM=stale >>examples/.env
#   docker compose -f examples/docker-compose.yml build
#   docker compose -f examples/docker-compose.yml up -d
#
# It is ../docker-compose.yml with all its profiles on.
include: [../docker-compose.yml]
---
services:
  nsqd-1: {profiles: !reset []}
  nsqd-2: {profiles: !reset []}
  nsqd-1-on-host: {profiles: !reset []}
  nsqd-2-on-host: {profiles: !reset []}
  nsqadmin: {profiles: !reset []}
  prometheus: {profiles: !reset []}
  grafana: {profiles: !reset []}
