# Runs three coordinators, which tolerates the loss of one. Extends an existing fabric or starts a new one:
#
#   docker compose -f docker-compose.yml -f docker-compose.ha.yml up -d --build
services:
  coordinator-2: &further
    extends: {file: deployments/docker/coordinator.yml, service: coordinator}
    environment: &settings
      CLOUDLESS_ID: c2
      CLOUDLESS_JOIN_TOKEN_FILE: /var/lib/cloudless/join.token
      CLOUDLESS_LISTEN_ADVERTISE: coordinator-2:8443
      CLOUDLESS_LISTEN_ADVERTISE_ENROLL: coordinator-2:8442
      CLOUDLESS_LISTEN_ADVERTISE_MEMBER: coordinator-2:8444
    volumes: [coordinator-2:/var/lib/cloudless]
    ports: ["127.0.0.1:8453:8443"]
    depends_on:
      admission: {condition: service_completed_successfully}

  coordinator-3:
    <<: *further
    environment:
      <<: *settings
      CLOUDLESS_ID: c3
      CLOUDLESS_LISTEN_ADVERTISE: coordinator-3:8443
      CLOUDLESS_LISTEN_ADVERTISE_ENROLL: coordinator-3:8442
      CLOUDLESS_LISTEN_ADVERTISE_MEMBER: coordinator-3:8444
    volumes: [coordinator-3:/var/lib/cloudless]
    ports: ["127.0.0.1:8463:8443"]

  admission:
    command:
      - node vps eu-central dc1 storage.cloudless.io/gateway=true
      - node laptop home office
      - node gateway home garage
      - coordinator c2 coordinator-2
      - coordinator c3 coordinator-3
    volumes: [coordinator-2:/join/coordinator-2, coordinator-3:/join/coordinator-3]

volumes:
  coordinator-2:
  coordinator-3:
