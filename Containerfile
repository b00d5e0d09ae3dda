# A small image of the program, without a shell. `make release` makes the program, and this image of it:
#
#	podman load --input dist/stampede-*-amd64.image.tar
#	podman run --user 65532 stampede bench
#
# `make image` builds it for the local Docker instead, and needs no packaging tools.
#
# Any user can run it. The default is root, because only root can use a volume at /run/stampede that a container
# without --user has made.
FROM scratch
ARG TARGETARCH
# The licenses, and the directories /tmp and /run/stampede, to which all users may write
COPY linux-$TARGETARCH/root/ /
COPY linux-$TARGETARCH/stampede /usr/bin/stampede
ENV PATH=/usr/bin
WORKDIR /run/stampede
ENTRYPOINT ["/usr/bin/stampede"]
