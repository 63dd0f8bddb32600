# The images of kcluster; see docs/guides/docker.md. Build them in the root of the repository:
#
#     docker build -t kcluster -f examples/docker/Dockerfile .
#     docker build -t kcluster-drop-in --target drop-in -f examples/docker/Dockerfile .

# The base needs `python` 3.14 or newer with `venv`, and Debian's `useradd` and `apt-get`.
ARG BASE=python:3.15-slim-trixie

FROM ${BASE} AS build
COPY pyproject.toml requirements.lock README.md LICENSE /src/
COPY kcluster /src/kcluster
# The dependencies get the versions of the lock file, with which the tests run.
RUN grep -o '^[a-z][^\\]*' /src/requirements.lock > /src/versions.txt \
    && python -m venv /opt/kcluster \
    && /opt/kcluster/bin/pip install --no-cache-dir --constraint /src/versions.txt '/src[all]'
RUN install -m 644 /src/kcluster/cli/image/health_check.py /opt/kcluster/

FROM ${BASE} AS installed
COPY --from=build /opt/kcluster /opt/kcluster
COPY examples/docker/cub.sh /usr/local/bin/cub
ENV PATH=/opt/kcluster/bin:$PATH
# Kafka's scripts are where the images of Confluent, Apache and Bitnami have them.
RUN python -P -m kcluster.cli.scripts.launchers /usr/bin /opt/kafka/bin /opt/bitnami/kafka/bin \
    && chmod 755 /usr/local/bin/cub \
    && install -d /project

# This target replaces Kafka's image in a file with one broker service. It has no HEALTHCHECK,
# because init services use it too, and no VOLUME, which would look like a volume of the file.
FROM installed AS drop-in
# Health checks and init services often wait with `nc -z`.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends netcat-openbsd \
    && rm -r /var/lib/apt/lists/*
COPY examples/docker/start.sh /opt/kcluster/start.sh
# A `command:` that calls the start script of one of Kafka's images starts kcluster.
RUN chmod 755 /opt/kcluster/start.sh \
    && for path in /etc/kafka/docker/run /etc/confluent/docker/run /usr/bin/start-kafka.sh \
        /opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh \
        /entrypoint.sh /run.sh; \
    do mkdir -p "$(dirname $path)" && ln -s /opt/kcluster/start.sh $path || exit; done
# A new named volume gets the mode of the image's directory, and has to suit any `user:`. These are
# the DATA_PATHS of kcluster/cli/image/volumes.py, with their parents.
RUN install -d -m 777 /var/lib/kafka /var/lib/kafka/data /bitnami /bitnami/kafka \
        /bitnami/kafka/data /tmp/kraft-combined-logs /tmp/kafka-logs /kafka /data \
    && useradd --uid 1000 --gid 0 --create-home appuser \
    && ln -s /project/kcluster.toml /kcluster.toml
# The entry point makes this a link into the volume, so that `docker compose exec` finds the data.
ENV KCLUSTER_HOME=/tmp/kcluster/home
# Directories that were prepared for Apache's or Confluent's image belong to user 1000, and those
# for Bitnami's to group 0. The working directory stays /, as in the images of Apache and Bitnami.
USER 1000:0
EXPOSE 9092
ENTRYPOINT ["/opt/kcluster/start.sh"]

# The last stage is the default.
FROM installed
RUN useradd --uid 10001 --user-group --create-home kcluster \
    && install -d -o kcluster -g kcluster /data
ENV KCLUSTER_HOME=/data
USER 10001:10001
# All commands read the kcluster.toml of this directory, also those of `docker compose exec`.
WORKDIR /project
VOLUME /data
EXPOSE 9092-9094
# With -I and -S, Python does not look for packages, so the check starts faster.
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 \
    CMD ["python", "-I", "-S", "/opt/kcluster/health_check.py"]
# With -P, Python imports nothing from /project, which may have the user's own modules.
ENTRYPOINT ["python", "-P", "-m", "kcluster.cli.image.entrypoint"]
