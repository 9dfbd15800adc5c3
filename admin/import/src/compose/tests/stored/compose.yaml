# Every kind of mount, port and option. cib.xml is what `systole import --print` has made of it before services were structs.
name: shop
services:
  db:
    image: postgres:17
    ports: ["5432:5432"]
    stop_grace_period: 2m
    volumes:
      - data:/var/lib/postgresql/data:Z
      - {type: volume, source: data, target: /sub, volume: {subpath: sub}}
      - "/srv/with space:/with space:ro,z"
      - /var/cache/db
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1m}}
      - /etc/localtime:/etc/localtime:ro
    healthcheck: {test: [CMD, pg_isready], interval: 5s}
    x-systole: {address: 10.0.0.101/24}
  migrate:
    image: example.org/shop:1
    command: [migrate, "a b"]
    volumes: [outside:/outside, named:/named, "remote:/remote:ro"]
    depends_on: {db: {condition: service_healthy}}
  web:
    image: example.org/shop:1
    ports: ["8080:80", "127.0.0.1:9000:9000", "53:53/udp", "7000-7001:7000-7001"]
    deploy: {replicas: 2}
    mac_address: "02:00:00:00:00:01"
    cap_add: [KILL]
    tmpfs: [/run]
    volumes: [/anonymous, "cache:/cache"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  data: {x-systole: {node: alpha}}
  outside: {external: true}
  named: {name: own-name}
  remote: {driver_opts: {type: nfs, o: addr=192.0.2.1, device: ":/export"}}
  cache: {x-systole: {per_node: true}}
