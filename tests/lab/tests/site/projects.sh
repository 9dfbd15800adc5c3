#!/bin/sh
# Usage: projects.sh REGISTRY
# Writes three Compose projects into /opt: a reverse proxy, and the sites shop and blog, each with a database. All
# images are BusyBox's web server, which answers "/" with its version, and runs the programs in /www/cgi-bin.
# Each start writes that page, so it is in a tmpfs: a takeover refuses files in a container's writable layer.
set -eu
registry=$1
umask 022

# Usage: route NAME HOST
# Forwards the requests for /cgi-bin/NAME/PATH to http://HOST/PATH.
route() {
    mkdir -p routes
    sed "s/HOST/$2/" >"routes/$1" <<'END'
#!/bin/sh
page=$(wget -qO- "http://HOST$PATH_INFO?$QUERY_STRING") || printf 'Status: 502 Bad Gateway\n'
printf '\n%s\n' "$page"
END
    chmod +x "routes/$1"
}

mkdir -p /opt/proxy/certificates
cd /opt/proxy
echo issued >certificates/site.pem
route shop shop-front
route blog blog-front
cat >compose.yaml <<END
services:
  proxy:
    image: $registry/shop:proxy
    restart: always
    ports: ["8080:80"]
    tmpfs: /www
    volumes: [./routes:/www/cgi-bin:ro, ./certificates:/certificates]
    networks: [edge]
networks:
  edge: {name: edge}
END

# Usage: site NAME DATA
site() {
    mkdir -p "/opt/$1/database"
    cd "/opt/$1"
    echo GREETING=hello >.env
    route db db

    cat >database/insert <<'END'
#!/bin/sh
echo "$QUERY_STRING" >>/data/rows && /bin/busybox sync /data/rows /data && printf '\nstored\n'
END
    printf '#!/bin/sh\necho; exec cat /data/rows\n' >database/select
    chmod +x database/*

    cat >compose.yaml <<END
volumes: {rows: }
networks:
  edge: {external: true}
services:
  db:
    image: $registry/shop:db
    restart: always
    tmpfs: /www
    volumes: ["$2:/data", ./database:/www/cgi-bin:ro]
  web:
    image: $registry/shop:web
    restart: always
    depends_on: [db]
    environment: [GREETING]
    tmpfs: /www
    volumes: [./routes:/www/cgi-bin:ro]
    networks: {default: , edge: {aliases: [$1-front]}}
END
}

site blog ./data
site shop rows
cat >>compose.yaml <<END
  backup:
    image: $registry/shop:backup
    restart: always
    volumes: [rows:/data:ro, ./backups:/backups]
    entrypoint:
      - sh
      - -c
      - |
        trap exit TERM
        while :; do
          tar -C /data -cf /backups/new . && /bin/busybox mv /backups/new /backups/rows.tar
          sleep 20 & wait
        done
END
