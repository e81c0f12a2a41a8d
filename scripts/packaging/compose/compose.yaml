# Three nodes on one host. See docs/operations/kubernetes.md.
name: chancery

x-node: &node
  image: ${CHANCERY_IMAGE:?set CHANCERY_IMAGE to the image that you pushed}
  # With an HSM, use "no": if the PIN is wrong, each restart uses one PIN attempt.
  restart: unless-stopped
  # CHANCERY_HOST is the --tls-host of the bootstrap. In the Compose network, it leads to all nodes.
  networks:
    default:
      aliases: ["${CHANCERY_HOST:-chancery}"]
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Equal limits disable swap, so that keys are never written to it.
  mem_limit: 1g
  memswap_limit: 1g
  healthcheck:
    # The image has no curl.
    test:
      - CMD
      - bash
      - -c
      - exec 3<>/dev/tcp/127.0.0.1/7601 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && grep -q '^HTTP/1.. 200' <&3
    interval: 5s
    timeout: 5s
    start_period: 2m

x-environment: &environment
  CHANCERY_TLS_HOSTS: localhost,${CHANCERY_HOST:-chancery}

x-config: &config
  type: bind
  source: ./chancery.toml
  target: /etc/chancery/chancery.toml
  read_only: true
  bind: {create_host_path: false}

# A directory, so that a running container sees a join token that you add later.
x-secrets: &secrets
  type: bind
  source: ./secrets
  target: /run/secrets/chancery
  read_only: true
  bind: {create_host_path: false}

services:
  n1:
    <<: *node
    environment:
      <<: *environment
      CHANCERY_NODE_NAME: n1
      CHANCERY_ADVERTISE_API: n1:7600
      CHANCERY_ADVERTISE_PUBLIC: n1:7601
      CHANCERY_ADVERTISE_NODE: n1:7602
      CHANCERY_ADVERTISE_GOSSIP: n1:7603
      CHANCERY_CLUSTER_JOIN_TOKEN_FILE: /run/secrets/chancery/n1.token
    ports: ["127.0.0.1:7600:7600", "127.0.0.1:7601:7601"]
    volumes: [*config, *secrets, "n1-data:/var/lib/chancery", "n1-backups:/var/backups/chancery", "n1-guard:/var/lib/chancery-guard"]

  n2:
    <<: *node
    environment:
      <<: *environment
      CHANCERY_NODE_NAME: n2
      CHANCERY_ADVERTISE_API: n2:7600
      CHANCERY_ADVERTISE_PUBLIC: n2:7601
      CHANCERY_ADVERTISE_NODE: n2:7602
      CHANCERY_ADVERTISE_GOSSIP: n2:7603
      CHANCERY_CLUSTER_JOIN_TOKEN_FILE: /run/secrets/chancery/n2.token
    ports: ["127.0.0.1:7610:7600", "127.0.0.1:7611:7601"]
    volumes: [*config, *secrets, "n2-data:/var/lib/chancery", "n2-backups:/var/backups/chancery", "n2-guard:/var/lib/chancery-guard"]

  n3:
    <<: *node
    environment:
      <<: *environment
      CHANCERY_NODE_NAME: n3
      CHANCERY_ADVERTISE_API: n3:7600
      CHANCERY_ADVERTISE_PUBLIC: n3:7601
      CHANCERY_ADVERTISE_NODE: n3:7602
      CHANCERY_ADVERTISE_GOSSIP: n3:7603
      CHANCERY_CLUSTER_JOIN_TOKEN_FILE: /run/secrets/chancery/n3.token
    ports: ["127.0.0.1:7620:7600", "127.0.0.1:7621:7601"]
    volumes: [*config, *secrets, "n3-data:/var/lib/chancery", "n3-backups:/var/backups/chancery", "n3-guard:/var/lib/chancery-guard"]

volumes:
  n1-data:
  n1-backups:
  n1-guard:
  n2-data:
  n2-backups:
  n2-guard:
  n3-data:
  n3-backups:
  n3-guard:
