# The image of lookupd, built from the source.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN deploy/image.sh --files

# 'make image' builds only this stage. It makes the files with the host's Go, and so pulls nothing.
FROM scratch

COPY --from=build /src/bin/image/root/ /
# What the daemon writes belongs to its user; a volume takes the owner from here.
COPY --chown=65532:65532 --from=build /src/bin/image/data/ /data/

# lookupctl needs temporary files to read a backup, and only the volume is writable.
ENV PATH=/usr/local/bin LOOKUPD_DATA_PATH=/data TMPDIR=/data
USER 65532:65532
VOLUME /data
# V1, HTTP, peers, gossip
EXPOSE 4160 4161 4162 4163 4163/udp

# The check passes while this peer serves or only waits for absent ones, because a restart brings no other peer back.
# Once it has found them, the retries leave it time to catch up and to become a voter.
# The check finds the daemon's -http-address in LOOKUPD_DATA_PATH.
HEALTHCHECK --interval=5s --timeout=6s --start-period=15s --retries=6 CMD ["/lookupctl", "check", "--local", "--quiet"]

# No ENTRYPOINT: as with NSQ's image, the command names the program.
CMD ["/lookupd"]
