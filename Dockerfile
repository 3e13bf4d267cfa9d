# Image of a worker. `packaging/build` comes first; docs/machines.md shows how to run the image.
# It lends only if ESSAIM_SWARM has the key of a private swarm, or with ESSAIM_PUBLIC=1 to everybody.
#
#   docker build -t essaim .
FROM debian:12-slim
RUN --mount=type=bind,source=dist,target=/dist sh /dist/install.sh /dist /usr/local \
    && useradd --uid 10001 --create-home essaim
USER 10001
ENV HOME=/home/essaim
ENTRYPOINT ["essaim"]
CMD ["join"]
