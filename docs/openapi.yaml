# The examples in this file are tested against a real cluster, in this order, and are rendered into http-api.md.
openapi: 3.1.0
info:
  title: lookupd
  summary: A drop-in replacement for nsqlookupd, replicated with Raft.
  description: |
    Every peer serves every route. Later versions may add fields and enum values, so ignore those that you do not know.
    http-api.md explains consistency, long polling and the error codes.
  version: "1"
servers:
  - url: http://127.0.0.1:4161
tags:
  - {name: Discovery, description: These routes of nsqlookupd read the registry.}
  - {name: Changes, description: These routes of nsqlookupd change the registry. They respond after the commit.}
  - {name: Registry, description: These routes show and change more of the registry than nsqlookupd does.}
  - {name: Cluster, description: These routes show and change the peers.}
  - {name: Process, description: These routes concern only the peer that receives the request.}
  - {name: Web page, description: These routes exist only with -ui. They are not a stable interface.}

paths:
  /lookup:
    get:
      operationId: lookup
      tags: [Discovery]
      summary: Find the nsqds and channels of a topic
      description: An unknown topic returns 404 `TOPIC_NOT_FOUND`. With `wait`, it returns 200 and empty lists.
      security: [{lookup: []}, {}]
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/network"
        - $ref: "#/components/parameters/wait"
        - $ref: "#/components/parameters/index"
      responses:
        "200":
          description: The topic.
          headers: &readHeaders
            X-Lookupd-Index: {$ref: "#/components/headers/Index"}
            X-Lookupd-Leader: {$ref: "#/components/headers/Leader"}
            X-Lookupd-Stale-Ms: {$ref: "#/components/headers/Stale"}
          content:
            application/json:
              schema: {$ref: schema/lookup.json}
              example:
                channels: [mail]
                producers:
                  - {remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1, tcp_port: 4150,
                     http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: ""}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/NSQError"}
  /topics:
    get:
      operationId: topics
      tags: [Discovery]
      summary: List all topic names
      security: [{lookup: []}, {}]
      parameters:
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/network"
      responses:
        "200":
          description: The topics.
          headers: *readHeaders
          content:
            application/json:
              schema:
                type: object
                required: [topics]
                properties:
                  topics: {type: array, items: {type: string}, description: "The names of all topics, sorted."}
              example: {topics: [orders]}
        default: {$ref: "#/components/responses/NSQError"}
  /channels:
    get:
      operationId: channels
      tags: [Discovery]
      summary: List the channels of a topic
      description: |
        nsqd calls this route when it creates a topic, so it never requires a token or HTTPS, and it falls back to
        stale data without a quorum. An unknown topic has an empty list.
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The channels.
          headers: *readHeaders
          content:
            application/json:
              schema:
                type: object
                required: [channels]
                properties:
                  channels: {type: array, items: {type: string}, description: "The names of the channels, sorted."}
              example: {channels: [mail]}
        default: {$ref: "#/components/responses/NSQError"}
  /nodes:
    get:
      operationId: nodes
      tags: [Discovery]
      summary: List all nsqds with their topics
      security: [{lookup: []}, {}]
      parameters:
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/network"
      responses:
        "200":
          description: The nsqds.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/nodes.json}
              example:
                producers:
                  - {remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1, tcp_port: 4150,
                     http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: "", topics: [orders],
                     tombstones: [false]}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/NSQError"}
  /debug:
    get:
      operationId: debug
      tags: [Discovery]
      summary: Dump all registrations
      description: A large response is read in several transactions, so it may include only some concurrent changes.
      security: [{lookup: []}, {}]
      parameters:
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The nsqds under the keys `client::`, `topic:TOPIC:` and `channel:TOPIC:CHANNEL`.
          headers: *readHeaders
          content:
            application/json:
              schema:
                type: object
                additionalProperties:
                  type: array
                  items:
                    type: object
                    additionalProperties: false
                    properties:
                      id: {type: string, description: Source address of the nsqd's connection.}
                      hostname: {type: string, description: Host name that the nsqd reports.}
                      broadcast_address: {type: string, description: Host at which clients reach the nsqd.}
                      tcp_port: {type: integer, description: Port of the nsqd's TCP protocol.}
                      http_port: {type: integer, description: Port of the nsqd's HTTP API.}
                      version: {type: string, description: Version of the nsqd.}
                      last_update:
                        type: integer
                        description: Last ping in Unix nanoseconds, or 0 if the nsqd is not connected to this peer.
                      tombstoned: {type: boolean, description: True if the nsqd is tombstoned for the topic.}
                      tombstoned_at: {type: integer, description: "0 if tombstoned, and negative otherwise."}
              example:
                "topic:orders:":
                  - {id: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1, tcp_port: 4150, http_port: 4151,
                     version: 1.3.0, last_update: 0, tombstoned: true, tombstoned_at: 0}
        default: {$ref: "#/components/responses/NSQError"}

  /topic/create:
    post:
      operationId: createTopic
      tags: [Changes]
      summary: Create a topic
      description: It succeeds if the topic already exists.
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}, {$ref: "#/components/parameters/relist"}]
      responses: &changeResponses
        "200": {$ref: "#/components/responses/Committed"}
        default: {$ref: "#/components/responses/NSQError"}
  /channel/create:
    post:
      operationId: createChannel
      tags: [Changes]
      summary: Create a channel and its topic
      description: It succeeds if the channel already exists.
      security: [{write: []}, {}]
      parameters:
        - $ref: "#/components/parameters/newTopic"
        - $ref: "#/components/parameters/channel"
        - $ref: "#/components/parameters/relist"
        - name: also
          in: query
          description: Another channel to create in the same commit. Repeat it for up to 99.
          schema: {type: string}
        - name: required
          in: query
          description: >-
            Whether every nsqd with the topic [should have the channel](channel-repair.md#which-channels-an-nsqd-gets).
            Set it to false for a per-host channel.
          schema: {type: boolean, default: true}
      responses: *changeResponses
  /topic/tombstone:
    post:
      operationId: tombstone
      tags: [Changes]
      summary: Hide an nsqd from lookups of a topic
      description: The tombstone expires after `-tombstone-lifetime`. An unknown topic or nsqd is not an error.
      security: [{write: []}, {}]
      parameters:
        - $ref: "#/components/parameters/newTopic"
        - $ref: "#/components/parameters/node"
        - $ref: "#/components/parameters/network"
      responses: *changeResponses
  /channel/delete:
    post:
      operationId: deleteChannel
      tags: [Changes]
      summary: Delete a channel
      description: An unknown channel returns 404 `CHANNEL_NOT_FOUND`. The channel is not deleted on the nsqds.
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}, {$ref: "#/components/parameters/channel"}]
      responses: *changeResponses
  /topic/delete:
    post:
      operationId: deleteTopic
      tags: [Changes]
      summary: Delete a topic and its channels
      description: It succeeds if the topic does not exist. The topic is not deleted on the nsqds.
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}]
      responses: *changeResponses
  /create_topic:
    post:
      operationId: createTopicOld
      tags: [Changes]
      deprecated: true
      summary: Alias of `/topic/create`
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}]
      responses: *changeResponses
  /create_channel:
    post:
      operationId: createChannelOld
      tags: [Changes]
      deprecated: true
      summary: Alias of `/channel/create`
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}, {$ref: "#/components/parameters/channel"}]
      responses: *changeResponses
  /tombstone_topic_producer:
    post:
      operationId: tombstoneOld
      tags: [Changes]
      deprecated: true
      summary: Alias of `/topic/tombstone`
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}, {$ref: "#/components/parameters/node"}]
      responses: *changeResponses
  /delete_channel:
    post:
      operationId: deleteChannelOld
      tags: [Changes]
      deprecated: true
      summary: Alias of `/channel/delete`
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}, {$ref: "#/components/parameters/channel"}]
      responses: *changeResponses
  /delete_topic:
    post:
      operationId: deleteTopicOld
      tags: [Changes]
      deprecated: true
      summary: Alias of `/topic/delete`
      security: [{write: []}, {}]
      parameters: [{$ref: "#/components/parameters/newTopic"}]
      responses: *changeResponses

  /v1/topics:
    get:
      operationId: listTopics
      tags: [Registry]
      summary: List topics with their numbers of nsqds and channels
      security: [{lookup: []}, {}]
      parameters:
        - {name: prefix, in: query, schema: {type: string}, description: Only topics whose name starts with this.}
        - name: part
          in: query
          schema: {type: string}
          description: Only topics whose name contains this, in any case.
        - name: state
          in: query
          schema: {type: string, enum: [none, one, lost, tombstoned]}
          description: Only topics with no nsqd, with one nsqd, with an unplanned loss of the last, or with a tombstone.
        - name: without
          in: query
          schema: {type: string}
          description: Only topics that would have no nsqd left if this nsqd, host or zone failed.
        - $ref: "#/components/parameters/after"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: One page of topics.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/topics.json}
              example:
                topics: [{name: orders, channels: 1, producers: 1, tombstoned: 0, zones: [{zone: "", producers: 1}]}]
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}:
    get:
      operationId: showTopic
      tags: [Registry]
      summary: Show a topic, including the nsqds that lookups omit
      security: [{lookup: []}, {}]
      parameters:
        - name: topic
          in: path
          required: true
          schema: {type: string}
          description: Name of the topic.
          example: orders
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The topic.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/topic.json}
              example:
                name: orders
                channels: [mail]
                producers:
                  - {id: "nsqd1:4150", remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1,
                     tcp_port: 4150, http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: "",
                     tombstoned: false, draining: false}
                hidden: []
        default: {$ref: "#/components/responses/Error"}
  /v1/producers:
    get:
      operationId: listProducers
      tags: [Registry]
      summary: List nsqds with their sessions
      security: [{lookup: []}, {}]
      parameters:
        - {name: prefix, in: query, schema: {type: string}, description: Only nsqds whose ID starts with this.}
        - name: state
          in: query
          schema: {type: string, enum: [open, suspended, orphan]}
          description: Only nsqds that have a session in this state.
        - $ref: "#/components/parameters/after"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: One page of nsqds.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/producers.json}
              example:
                producers:
                  - {id: "nsqd1:4150", remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1,
                     tcp_port: 4150, http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: "",
                     sessions: [{id: a-9761f3b0/1/1, peer: a, state: open, last_ping_seconds: 0.388}]}
        default: {$ref: "#/components/responses/Error"}
  /v1/producers/{producer}:
    get:
      operationId: showProducer
      tags: [Registry]
      summary: Show an nsqd with its sessions and topics
      security: [{lookup: []}, {}]
      parameters:
        - name: producer
          in: path
          required: true
          schema: {type: string}
          description: Broadcast address and TCP port of the nsqd.
          example: nsqd1:4150
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The nsqd.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/producer.json}
              example:
                {id: "nsqd1:4150", remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1,
                 tcp_port: 4150, http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: "",
                 sessions: [{id: a-9761f3b0/1/1, peer: a, state: open, last_ping_seconds: 0.388}], topics: [orders]}
        default: {$ref: "#/components/responses/Error"}
  /v1/nsqds:
    get:
      operationId: listNSQDs
      tags: [Registry]
      summary: List the nsqds for publishers
      description: Publishers should skip the nsqds that have `draining` set.
      security: [{lookup: []}, {}]
      parameters:
        - {name: zone, in: query, schema: {type: string}, description: List the nsqds of this zone first.}
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/network"
        - $ref: "#/components/parameters/wait"
        - $ref: "#/components/parameters/index"
      responses:
        "200":
          description: The nsqds.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/nsqds.json}
              example:
                nsqds:
                  - {id: "nsqd1:4150", remote_address: "10.0.0.7:52114", hostname: nsqd1, broadcast_address: nsqd1,
                     tcp_port: 4150, http_port: 4151, version: 1.3.0, topology_zone: "", topology_region: "",
                     draining: false, drained: false}
                away: []
        default: {$ref: "#/components/responses/Error"}
  /v1/nsqds/{nsqd}:
    put:
      operationId: setDrain
      tags: [Registry]
      summary: Start or cancel the drain of an nsqd
      description: |
        The leader polls `/stats` of a draining nsqd every 5 s. It sets `drained` when the nsqd reported no messages twice
        in a row and no possible publisher was connected. If the nsqd has
        [just started](drain.md#the-nsqd-has-just-started-or-has-crashed), each durable channel
        must also have had a ready consumer. It clears `drained` if the nsqd reports messages again.
        Run `lookupctl nsqd drain --wait` before you stop the nsqd, because only that finds the messages that a crash hides.
      security: [{admin: []}, {}]
      parameters:
        - name: nsqd
          in: path
          required: true
          schema: {type: string}
          description: Broadcast address and TCP port of the nsqd.
          example: nsqd1:4150
        - name: drain
          in: query
          required: true
          schema: {type: boolean}
          description: True starts the drain, and false cancels it.
          example: true
      responses:
        "200": {$ref: "#/components/responses/Committed"}
        default: {$ref: "#/components/responses/Error"}
  /v1/addresses/{nsqd}:
    put:
      operationId: setAddress
      tags: [Registry]
      summary: Set or remove the address of an nsqd in a network
      security: [{admin: []}, {}]
      parameters:
        - name: nsqd
          in: path
          required: true
          schema: {type: string}
          description: Broadcast address and TCP port of the nsqd, or `*` for all nsqds.
          example: nsqd1:4150
        - name: network
          in: query
          required: true
          schema: {type: string}
          description: Name of the network, or the CIDR range of its clients.
          example: office
        - name: address
          in: query
          schema: {type: string}
          description: Host and optional TCP port for those clients. It is required unless `remove` is set.
          example: nsqd1.example.com
        - {name: http_port, in: query, schema: {type: integer}, description: HTTP port for those clients.}
        - {name: remove, in: query, schema: {type: boolean}, description: Remove the mapping.}
      responses:
        "200": {$ref: "#/components/responses/Committed"}
        default: {$ref: "#/components/responses/Error"}
  /v1/addresses:
    get:
      operationId: listAddresses
      tags: [Registry]
      summary: List the addresses of nsqds in other networks
      security: [{lookup: []}, {}]
      parameters:
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The mappings.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/addresses.json}
              example:
                addresses: [{nsqd: "nsqd1:4150", network: office, host: nsqd1.example.com, tcp_port: 0, http_port: 0}]
        default: {$ref: "#/components/responses/Error"}
  /v1/prometheus/nsqds:
    get:
      operationId: listTargets
      tags: [Registry]
      summary: List the exporters of all nsqds for Prometheus' HTTP service discovery
      security: [{lookup: []}, {}]
      parameters:
        - name: port
          in: query
          schema: {type: integer, default: 9117}
          description: Port of the exporter on each nsqd's host.
        - $ref: "#/components/parameters/consistency"
        - $ref: "#/components/parameters/network"
      responses:
        "200":
          description: One target group for each nsqd.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/targets.json}
              example:
                - targets: ["nsqd1:9117"]
                  labels: {nsqd: "nsqd1:4150", __meta_nsqd_http_address: "nsqd1:4151", __meta_nsqd_zone: ""}
        default: {$ref: "#/components/responses/Error"}
  /v1/events:
    get:
      operationId: streamEvents
      tags: [Registry]
      summary: Stream changes as server-sent events
      security: [{lookup: []}, {}]
      parameters:
        - name: since
          in: query
          schema: {type: integer}
          description: Start after this log index. The default is the current index.
          example: 5
        - name: Last-Event-ID
          in: header
          schema: {type: integer}
          description: The same as `since`, which it overrides.
        - name: topic
          in: query
          schema: {type: array, items: {type: string}}
          description: Only changes to this topic. It can be repeated.
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: An endless stream. Each `data` line matches [event.json](schema/event.json).
          headers: *readHeaders
          content:
            text/event-stream:
              schema: {type: string}
              example: |
                id: 5
                data: {"index":5,"changes":[]}

                id: 6
                data: {"index":6,"changes":[{"kind":"topic_created","topic":"orders","peer":"a"}]}
        default: {$ref: "#/components/responses/Error"}
  /v1/watch:
    get:
      operationId: watch
      tags: [Registry]
      summary: Stream a list of nsqds and its changes
      description: Give either `topic` or `publisher`. [Discovery](discovery.md#the-watch) describes the messages.
      security: [{lookup: []}, {}]
      parameters:
        - name: topic
          in: query
          schema: {type: string}
          description: Watch the nsqds that `/lookup` returns for this topic.
          example: orders
        - name: publisher
          in: query
          schema: {type: boolean}
          description: Watch the nsqds that `/v1/nsqds` returns.
        - $ref: "#/components/parameters/network"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: >-
            A stream that ends after 5 to 10 minutes.
            The `data` of a `list` matches [watch-list.json](schema/watch-list.json), and that of a
            `change` [watch-change.json](schema/watch-change.json).
          headers: *readHeaders
          content:
            text/event-stream:
              schema: {type: string}
              example: |
                event: list
                data: {"nsqds":[{"address":"nsqd1:4150"}]}

                event: heartbeat
                data: {}
        default: {$ref: "#/components/responses/Error"}
  /v1/history:
    get:
      operationId: history
      tags: [Registry]
      summary: List recent changes and who made them
      security: [{lookup: []}, {}]
      parameters:
        - name: since
          in: query
          schema: {type: string}
          description: Only changes within this duration.
          example: 1h
        - {name: people, in: query, schema: {type: boolean}, description: Only changes that were made over HTTP.}
        - name: topic
          in: query
          schema: {type: string}
          description: Only changes of this topic, and of the nsqds that have it or had it last.
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: The changes.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/history.json}
              example:
                changes:
                  - {index: 9, began: 1798222818742, at: 1798222818742, kind: topic_deleted, count: 1, topic: refunds,
                     by: 10.0.0.20, peer: a}
                reaches_back: 1798219200000
                people_reach_back: 1798219200000
        default: {$ref: "#/components/responses/Error"}
  /v1/import:
    post:
      operationId: import
      tags: [Registry]
      summary: Create and delete topics and channels at once
      description: |
        A request may have up to 256 changes and 64 KiB. They are committed together, except that a deletion
        follows a moment later if its name has just been created or registered. Each topic under `create` is
        relisted, as with the `relist` parameter of `/topic/create`.
      security: [{admin: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: schema/import.json}
            example: {create: [{topic: refunds, channels: [audit]}], delete: [{topic: old}]}
      responses:
        "200":
          description: The import is committed.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/imported.json}
              example: {changed: 2, unchanged: 1, index: 21}
        default: {$ref: "#/components/responses/Error"}
  /v1/unused:
    get:
      operationId: listUnused
      tags: [Registry]
      summary: List the topics and channels that no nsqd has
      description: A page ends only between topics, so it can exceed `limit` by the channels of one.
      security: [{lookup: []}, {}]
      parameters:
        - {name: prefix, in: query, schema: {type: string}, description: Only topics whose name starts with this.}
        - $ref: "#/components/parameters/after"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: One page of names.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/unused.json}
              example: {names: [{topic: orders, channel: old, use: ended, age_ms: 691200000}], index: 3}
        default: {$ref: "#/components/responses/Error"}
  /v1/prune:
    post:
      operationId: prune
      tags: [Registry]
      summary: Delete unused topics and channels
      description: |
        `listed_at` is the `index` of `GET /v1/unused`. A name is skipped if it was created, or an nsqd has had it,
        since then. A topic is also skipped if it has channels, so name those first.
      security: [{admin: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: schema/selection.json}
            example: {names: [{topic: orders, channel: old}], listed_at: 3}
      responses:
        "200":
          description: The request is committed.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/outcome.json}
              example: {changed: [{topic: orders, channel: old}], skipped: [], index: 22}
        default: {$ref: "#/components/responses/Error"}
  /v1/leftovers:
    get:
      operationId: listLeftovers
      tags: [Registry]
      summary: List what the registry keeps about departed nsqds
      description: |
        A [leftover](topics.md#leftovers-of-departed-nsqds) is one topic on one nsqd. A page has up to 25,000.
      security: [{lookup: []}, {}]
      parameters:
        - {name: prefix, in: query, schema: {type: string}, description: Only topics whose name starts with this.}
        - $ref: "#/components/parameters/after"
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: One page of leftovers.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/leftovers.json}
              example:
                leftovers: [{topic: orders, nsqd: "nsqd9:4150", pause: true, gap: true, age_ms: 691200000}]
                index: 3
        default: {$ref: "#/components/responses/Error"}
  /v1/forget:
    post:
      operationId: forget
      tags: [Registry]
      summary: Forget leftovers of departed nsqds
      description: |
        `listed_at` is the `index` of `GET /v1/leftovers`. A leftover is skipped if it has changed or ended since
        then, for example because its nsqd has returned.
      security: [{admin: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: schema/leftover-selection.json}
            example: {leftovers: [{topic: orders, nsqd: "nsqd9:4150"}], listed_at: 3}
      responses:
        "200":
          description: The request is committed.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/leftover-outcome.json}
              example: {changed: [{topic: orders, nsqd: "nsqd9:4150"}], skipped: [], index: 23}
        default: {$ref: "#/components/responses/Error"}
  /v1/acknowledge:
    post:
      operationId: acknowledge
      tags: [Registry]
      summary: Acknowledge lost topics
      description: |
        The topics keep their channels, and no longer count as lost. `listed_at` is the `X-Lookupd-Index` of
        `GET /v1/topics?state=lost`. A topic is skipped if it was lost after that, is not lost, or has a silent or
        tombstoned nsqd.
      security: [{admin: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: schema/selection.json}
            example: {names: [{topic: reports}], listed_at: 3}
      responses:
        "200":
          description: The request is committed.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/outcome.json}
              example: {changed: [{topic: reports}], skipped: [], index: 23}
        default: {$ref: "#/components/responses/Error"}
  /v1/snapshot:
    get:
      operationId: saveSnapshot
      tags: [Registry]
      summary: Download a backup
      description: Prefer `lookupctl snapshot save`, which also verifies the file.
      security: [{admin: []}, {}]
      parameters:
        - $ref: "#/components/parameters/consistency"
      responses:
        "200":
          description: A binary snapshot of the registry.
          headers: *readHeaders
          content: {application/octet-stream: {}}
        default: {$ref: "#/components/responses/Error"}
  /v1/snapshot/saved:
    post:
      operationId: snapshotSaved
      tags: [Registry]
      summary: Report that a backup is stored
      description: This sets `lookupd_backup_timestamp_seconds` on the peer. `lookupctl snapshot save FILE` calls it.
      security: [{admin: []}, {}]
      responses:
        "200": {description: The metric is updated.}
        default: {$ref: "#/components/responses/Error"}
  /v1/snapshot/restored:
    post:
      operationId: snapshotRestored
      tags: [Registry]
      summary: Report that a backup is restored
      description: This adds `snapshot_restored` to the history. `lookupctl snapshot restore` calls it.
      security: [{admin: []}, {}]
      responses:
        "200": {description: The history has the restore.}
        default: {$ref: "#/components/responses/Error"}

  /v1/status:
    get:
      operationId: status
      tags: [Cluster]
      summary: Show the cluster as this peer sees it
      description: |
        It works without a quorum. The response is cached for up to a second, except for admins. With
        `-lookup-token-file`, it names nsqds and topics only if the request has a token.
      responses:
        "200":
          description: The status.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/status.json}
              example:
                {sentence: Healthy. 1 of 1 peers up; can lose 0., state: healthy, seen_by: a, cluster_name: "",
                 cluster_id: de57a28468c7e6eb5af2f70b0a66f7d2, version: 0.7.0, format: 8, leader: a, term: 2, index: 6,
                 state_hash: 4436ee2e1c35898a, states_differ_at: 0, tolerance: 0, lost_topics: 0,
                 counts: {topics: 1, channels: 1, producers: 1, sessions: 1, registrations: 2},
                 peers: [{name: a, id: a-9761f3b0, role: leader, health: ok, address: "host1:4162",
                   http_address: "host1:4161", tcp_address: "host1:4160", non_voter: false, lag: 0, last_contact_ms: 0,
                   version: 0.7.0, serving: true, on_no_quorum: error, repair_channels: false, sessions: 1, pending: 0,
                   pending_ms: 0, orphans: 0, orphans_end_ms: 0, disk_low: false, free_disk: 83239735296, slow_writes: 0,
                   uptime_ms: 7250, stuck_ms: 0, contacts: [{id: a-9761f3b0, age_ms: 0}], shared: [], foreign: [],
                   limits: [{of: topics, used: 1, most: 200000}],
                   security: {exposed: false, peer_tls: false, gossip_key: false, certificate_ends: 0,
                     http_certificate_ends: 0}}]}
        default: {$ref: "#/components/responses/Error"}
  /v1/check:
    get:
      operationId: check
      tags: [Cluster]
      summary: Run the check rules
      description: |
        [checks.md](checks.md) lists the rules. The status is 200 whatever they find. The findings are cached for up
        to two seconds, except for admins. With `-lookup-token-file`, it names nsqds and topics only if the request has a token.
      responses:
        "200":
          description: The findings. This example shows two of them.
          headers: *readHeaders
          content:
            application/json:
              schema: {$ref: schema/check.json}
              example:
                sentence: Healthy. 3 of 3 peers up; can lose 1.
                status: Healthy. 3 of 3 peers up; can lose 1.
                level: ok
                seen_by: a
                findings:
                  - {rule: quorum, level: ok, what: a majority of the voters reach each other, passed: true}
                  - {rule: state, level: ok, what: the peers have found no difference between their data, passed: true}
        default: {$ref: "#/components/responses/Error"}
  /v1/clients:
    get:
      operationId: listClients
      tags: [Cluster]
      summary: List who looks up topics, and whom the peers refuse
      description: It merges the [records](clients.md) of all peers that respond, and needs no quorum.
      security: [{admin: []}, {}]
      parameters:
        - {name: topic, in: query, schema: {type: string}, description: Only consumers of this topic., example: orders}
        - name: result
          in: query
          schema: {type: string, enum: [refused, unknown_topic, unavailable, found, served]}
          description: Only clients whose latest request had this result.
        - name: part
          in: query
          schema: {type: string}
          description: Only clients whose address, topic, user agent or token name contains this, in any case.
        - $ref: "#/components/parameters/limit"
      responses:
        "200":
          description: The clients.
          content:
            application/json:
              schema: {$ref: schema/clients.json}
              example:
                clients:
                  - {kind: consumer, address: 10.0.0.9, topic: orders, user_agent: Go-http-client/1.1, result: refused,
                     reason: wrong_token, requests: 12, since_ms: 184000, last_ms: 4000, active: true, persistent: true,
                     peers: [a], refused_by: [a]}
                truncated: false
                complete: true
                sources: [{peer: a, coverage: complete, covers_ms: 3600000, tokens_cover_ms: 86400000}]
        default: {$ref: "#/components/responses/Error"}
  /v1/autopilot:
    get:
      operationId: autopilot
      tags: [Cluster]
      summary: Show which peers are healthy enough to vote
      responses:
        "200":
          description: The state of the leader's autopilot.
          content:
            application/json:
              schema: {$ref: schema/autopilot.json}
              example:
                {sentence: All healthy; can lose 1., healthy: true, failure_tolerance: 1, leader: a,
                 servers: [{name: a, id: a-9761f3b0, status: alive, role: leader, never_votes: false, healthy: true,
                   stable_ms: 5821, last_contact_ms: 0, last_term: 2, last_index: 4}],
                 settings: {cleanup_dead_servers: false, last_contact_threshold_ms: 1000, max_trailing_logs: 256,
                   min_quorum: 3, server_stabilization_ms: 10000}}
        default: {$ref: "#/components/responses/Error"}
  /v1/peers/{name}:
    delete:
      operationId: removePeer
      tags: [Cluster]
      summary: Remove a peer permanently
      security: [{admin: []}, {}]
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}, description: Name or ID of the peer., example: c}
        - {name: force, in: query, schema: {type: boolean}, description: Remove it even if the quorum would be lost.}
        - $ref: "#/components/parameters/dryRun"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The effect of the removal.
          content:
            application/json:
              schema: {$ref: schema/removal.json}
              example:
                {sentence: "voters 3 -> 2, can lose 1 -> 0", name: c, id: c-5399f181, has_quorum: true, dry_run: true,
                 before: {voters: 3, up: 3, can_lose: 1}, after: {voters: 2, up: 2, can_lose: 0}}
        default: {$ref: "#/components/responses/Error"}
  /v1/leader/transfer:
    post:
      operationId: transferLeadership
      tags: [Cluster]
      summary: Transfer leadership to another voter
      security: [{admin: []}, {}]
      parameters:
        - {name: to, in: query, schema: {type: string}, description: "The new leader. By default, lookupd picks one."}
        - $ref: "#/components/parameters/dryRun"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The effect of the transfer.
          content:
            application/json:
              schema: {$ref: schema/transfer.json}
              example:
                {sentence: "leader a -> c, writes would pause for a moment", old: a, new: c, pause_ms: 0, dry_run: true}
        default: {$ref: "#/components/responses/Error"}

  /ping:
    get:
      operationId: ping
      tags: [Process]
      summary: Check that the HTTP server responds
      responses:
        "200":
          description: The server responds. It says nothing about the cluster.
          content: {text/plain: {schema: {type: string}, example: OK}}
  /info:
    get:
      operationId: info
      tags: [Process]
      summary: Show the version
      responses:
        "200":
          description: The version.
          content:
            application/json:
              schema:
                type: object
                required: [version]
                properties:
                  version: {type: string, description: Version of lookupd.}
              example: {version: 0.7.0}
        default: {$ref: "#/components/responses/NSQError"}
  /livez:
    get:
      operationId: livez
      tags: [Process]
      summary: Check liveness
      description: It returns 503 only if a restart would help, and so never because other peers are down.
      responses: &livezResponses
        "200":
          description: The process works.
          content: {text/plain: {schema: {type: string}, example: ok}}
        "503":
          description: The process needs a restart. The body says why.
          content: {text/plain: {schema: {type: string}}}
    options:
      operationId: livezOptions
      tags: [Process]
      summary: Check liveness with HAProxy's default method
      description: The response is that of GET.
      responses: *livezResponses
  /readyz:
    get:
      operationId: readyz
      tags: [Process]
      summary: Check readiness
      description: It returns 503 while the peer is not [ready](http-api.md#readiness) to serve lookups.
      parameters: &readyzParameters
        - name: quorum
          in: query
          allowEmptyValue: true
          schema: {type: string}
          description: If present, fail without a quorum even with `-on-no-quorum=stale`.
        - name: exclude
          in: query
          schema: {type: string, enum: [quorum, waiting]}
          description: Ignore a lost quorum, or that a starting peer waits for absent ones. It may be repeated.
      responses: &readyzResponses
        "200":
          description: The peer is ready. The body has a line for each check.
          content: {text/plain: {schema: {type: string}, example: "[+]state ok\n[+]caught up ok\n[+]quorum ok"}}
        "503":
          description: The peer is not ready. The failed checks start with `[-]`.
          content: {text/plain: {schema: {type: string}}}
    options:
      operationId: readyzOptions
      tags: [Process]
      summary: Check readiness with HAProxy's default method
      description: The parameters and the response are those of GET.
      parameters: *readyzParameters
      responses: *readyzResponses
  /metrics:
    get:
      operationId: metrics
      tags: [Process]
      summary: Export Prometheus metrics
      responses:
        "200":
          description: The [metrics](metrics.md), in Prometheus' text format.
          content: {text/plain: {schema: {type: string}, example: "# TYPE lookupd_serving gauge\nlookupd_serving 1"}}
  /v1/config:
    get:
      operationId: showConfig
      tags: [Process]
      summary: Show the settings
      security: [{admin: []}, {}]
      responses:
        "200":
          description: The settings. This example shows one of them.
          content:
            application/json:
              schema: {$ref: schema/config.json}
              example: {seen_by: a, version: 0.7.0, settings: [{name: log-level, value: info, origin: default}]}
        default: {$ref: "#/components/responses/Error"}
  /v1/log-level:
    put:
      operationId: setLogLevel
      tags: [Process]
      summary: Set the log level until the next restart
      security: [{admin: []}, {}]
      parameters:
        - name: level
          in: query
          required: true
          schema: {type: string, enum: [debug, info, warn, error, fatal]}
          description: The lowest level to log.
          example: debug
      responses:
        "200":
          description: The level is set.
          content:
            application/json:
              schema: {$ref: schema/log-level.json}
              example: {level: debug, before: info}
        default: {$ref: "#/components/responses/Error"}
  /v1/logs:
    get:
      operationId: logs
      tags: [Process]
      summary: Show recent log lines
      security: [{admin: []}, {}]
      parameters:
        - name: lines
          in: query
          schema: {type: integer, minimum: 0, maximum: 10000, default: 100}
          description: Number of lines, up to 10,000. A peer keeps the latest 5,000, or 2 MiB.
          example: 1
        - {name: follow, in: query, schema: {type: boolean}, description: Keep streaming new lines.}
      responses:
        "200":
          description: The lines.
          content:
            text/plain:
              schema: {type: string}
              example: "[lookupd] 2026/12/25 18:20:15.815445 INFO: Healthy. 3 of 3 peers up; can lose 1."
        default: {$ref: "#/components/responses/Error"}
  /v1/bundle:
    get:
      operationId: bundle
      tags: [Process]
      summary: Download a support bundle
      security: [{admin: []}, {}]
      responses:
        "200":
          description: A tar.gz archive with the status, settings, metrics, profiles and log. It has no secrets.
          content: {application/gzip: {}}
        default: {$ref: "#/components/responses/Error"}
  /debug/pprof/{profile}:
    get:
      operationId: pprof
      tags: [Process]
      summary: Download a Go profile
      description: These are the handlers of Go's net/http/pprof, with their parameters. `/debug/pprof` is their index.
      security: [{admin: []}, {}]
      parameters:
        - name: profile
          in: path
          required: true
          schema: {type: string, enum: [profile, heap, goroutine, block, threadcreate, cmdline, symbol]}
          description: The profile. `symbol` also accepts POST.
          example: heap
      responses:
        "200":
          description: The profile, for `go tool pprof`.
          content: {application/octet-stream: {}, text/plain: {}}
        default: {$ref: "#/components/responses/NSQError"}

  /ui/:
    get:
      operationId: page
      tags: [Web page]
      summary: Load the web page
      responses:
        "200":
          description: The page. Its scripts and styles are below this path.
          content: {text/html: {}}
  /ui/session:
    get:
      operationId: showSession
      tags: [Web page]
      summary: Show what the user may do
      parameters:
        - {name: sign_in, in: query, schema: {type: boolean}, description: "If present, the peer logs an admin's sign-in, or a wrong token."}
      responses:
        "200":
          description: The user's access.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                properties:
                  admin_by: {type: string, description: "What grants admin access, or empty if nothing does."}
                  may_read: {type: boolean, description: True if the user may read the registry.}
                  may_write: {type: boolean, description: True if the user may create and delete topics and channels.}
                  signed_in: {type: boolean, description: True if the request has a token that the peer accepts.}
                  nsqadmin_url: {type: string, description: The peer's -nsqadmin-url.}
              example: {admin_by: "", may_read: true, may_write: true, signed_in: false, nsqadmin_url: ""}
        default: {$ref: "#/components/responses/Error"}
  /ui/restart:
    get:
      operationId: showRestart
      tags: [Web page]
      summary: Show whether a rolling restart must wait
      responses:
        "200":
          description: The obstacle, as lookupctl status has it.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                properties:
                  obstacle: {type: string, description: "Why a rolling restart must wait, or empty if it need not."}
              example: {obstacle: ""}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    lookup:
      type: http
      scheme: bearer
      description: A token from -lookup-token-file or -write-token-file. It is required only if the first flag is set.
    write:
      type: http
      scheme: bearer
      description: A token from -write-token-file, or else from -lookup-token-file. It is required only if one is set.
    admin:
      type: http
      scheme: bearer
      description: What `lookupctl token` prints, or a token from -admin-token-file. Clients in -admin-cidr need none.
  parameters:
    topic:
      {name: topic, in: query, required: true, schema: {type: string}, description: Name of the topic., example: orders}
    # The examples that change the registry use a topic of their own.
    relist:
      name: relist
      in: query
      description: Whether to undo deletions, so that lookups return the connected nsqds that still have the topic.
      schema: {type: boolean, default: false}
    newTopic:
      {name: topic, in: query, required: true, schema: {type: string}, description: Name of the topic., example: refunds}
    channel:
      name: channel
      in: query
      required: true
      schema: {type: string}
      description: Name of the channel.
      example: audit
    node:
      name: node
      in: query
      required: true
      schema: {type: string}
      description: Broadcast address and HTTP port of the nsqd.
      example: nsqd1:4151
    consistency:
      name: consistency
      in: query
      schema: {type: string, enum: [linearizable, stale]}
      description: The [consistency](http-api.md#reads) of the read.
    network:
      name: network
      in: query
      schema: {type: string}
      description: Use the nsqd addresses of this [network](networks.md). By default, the client's address selects one.
    wait:
      name: wait
      in: query
      schema: {type: string}
      description: Timeout of a [long poll](http-api.md#waiting-for-a-change), such as `30s`. It is capped at 60 s.
    index:
      name: index
      in: query
      schema: {type: integer}
      description: With `wait`, block until the result may have changed after this log index.
    after:
      {name: after, in: query, schema: {type: string}, description: The `next` field of the previous page.}
    limit:
      name: limit
      in: query
      schema: {type: integer, minimum: 1, maximum: 1000, default: 200}
      description: Page size, up to 1000.
    dryRun:
      {name: dry_run, in: query, schema: {type: boolean}, description: Only report what would happen., example: true}
    timeout:
      {name: timeout, in: query, schema: {type: string, default: 20s}, description: "Time limit, capped at 20 s."}
  headers:
    Index:
      required: true
      schema: {type: integer}
      description: The Raft log index that the response reflects. For a write, it is the index of the change.
    Leader:
      required: true
      schema: {type: string}
      description: Name of the leader, or `none`.
    Stale:
      schema: {type: integer}
      description: Maximum age in milliseconds. It is present only if the response may be out of date.
  responses:
    Committed:
      description: The change is committed. The body is empty.
      headers: *readHeaders
    Unavailable:
      description: The peer cannot serve the request. There is no body, because some clients would read it as no nsqds.
      headers:
        X-Lookupd-Error: {required: true, schema: {type: string}, description: The error code.}
        Retry-After: {required: true, schema: {type: integer}, description: Seconds to wait before a retry.}
    NSQError:
      description: An error in nsqlookupd's format.
      content:
        application/json:
          schema:
            type: object
            required: [message]
            properties:
              message: {type: string, description: "The error code, which may be followed by details."}
              https_port: {type: integer, description: "With TLS_REQUIRED, the port at which to retry."}
          example: {message: TOPIC_NOT_FOUND}
    Error:
      description: An error.
      content:
        application/json:
          schema: {$ref: schema/error.json}
          example: {code: TOPIC_NOT_FOUND, message: there is no topic x, hint: GET /v1/topics lists the topics, leader: a}
  schemas:
    Event: {$ref: schema/event.json}
    WatchList: {$ref: schema/watch-list.json}
    WatchChange: {$ref: schema/watch-change.json}
