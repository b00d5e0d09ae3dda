# A cluster of three Stampede daemons on one machine, for trying and for tests of your programs. In a clone of the
# repository, make the image, which needs Go, make and Docker:
#
#	make image
#
# Then, in the directory of this file:
#
#	docker compose up --detach --wait
#	docker compose exec node1 stampede status
#	docker compose down --volumes
#
# With docker-compose 1.29, as in Debian 12, leave out --wait and the next line.
name: stampede

x-daemon: &daemon
  image: stampede
  command: [daemon]
  user: "65532:65532"
  healthcheck:
    # It fails until this daemon has met a majority. From then on it succeeds, whoever is missing.
    test: [CMD, stampede, wait, --majority, --timeout, 1s]
    interval: 2s
    start_period: 2m   # for the other containers and their names
  restart: on-failure
  stop_grace_period: 60s   # a stop delivers the last messages, and the default of 10 s can cut that short

x-settings: &settings
  STAMPEDE_EXPECT: "1,2,3"
  STAMPEDE_BIND: "0.0.0.0:5501"
  STAMPEDE_PEERS: "node1:5501,node2:5501,node3:5501"
  STAMPEDE_INSECURE: "true"   # no key: only these containers are in this network, which does not leave the machine

services:
  # Your programs are further services here. They find the daemon of node1 if they mount the volume run1 at /run/stampede,
  # and run as root or as the user 65532. Other users need the group 65532, and cannot use the groups of replicated services.
  # Start them with depends_on: {node1: {condition: service_healthy}}.
  node1:
    <<: *daemon
    environment: {<<: *settings, STAMPEDE_ID: 1}
    volumes: ["run1:/run/stampede"]
  node2:
    <<: *daemon
    environment: {<<: *settings, STAMPEDE_ID: 2}
    volumes: ["run2:/run/stampede"]
  node3:
    <<: *daemon
    environment: {<<: *settings, STAMPEDE_ID: 3}
    volumes: ["run3:/run/stampede"]

volumes: {run1: {}, run2: {}, run3: {}}
