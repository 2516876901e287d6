# Goblin's server as a container image: see docs/guide/containers.md.
ARG BASE=debian:12-slim
# It fetches GCC and CMake, because those of Debian 12 are too old.
ARG MICROMAMBA=mambaorg/micromamba:2

FROM $MICROMAMBA AS micromamba

FROM $BASE AS build
WORKDIR /source
COPY --from=micromamba /bin/micromamba /usr/local/bin/
COPY scripts/bootstrap scripts/toolchain scripts/
RUN scripts/bootstrap deb && scripts/toolchain
COPY . .
ARG JOBS=2
RUN make deb

FROM $BASE
COPY --from=build /source/build/deb/goblin_*.deb /tmp/
# The user's number is fixed, so that a volume stays usable by later images.
RUN groupadd --system --gid 990 goblin && \
    useradd --system --uid 990 --gid goblin --home-dir /nonexistent goblin && \
    install -d -o goblin -g goblin -m 700 /data && \
    apt-get -qq update && \
    apt-get -qq -y --no-install-recommends install /tmp/goblin_*.deb ca-certificates curl && \
    apt-get clean && rm -rf /tmp/goblin_*.deb /var/lib/apt/lists/*
USER 990:990
VOLUME /data
ENV GOBLIN_DEFAULT_STORE=/data/store GOBLIN_DEFAULT_HTTP=:8080 GOBLIN_DEFAULT_ADMIN=127.0.0.1:9090
EXPOSE 8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m \
    CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:9090/readyz"]
ENTRYPOINT ["goblin"]
CMD ["serve"]
