#!/bin/sh
# Stands in for the program of a service: role.sh ROLE [PEER...]. The page of a service has its NAME:VERSION, the
# files in /data, the recent reports of workers, and the pages of its peers. A peer's name is in upper case, so that it
# does not appear in the Compose file, like one that is built into an image.
role=$1
shift
peers=$(echo "$*" | tr '[:upper:]' '[:lower:]')
trap exit TERM

pause() {
    sleep "$1" &
    wait $!
}

fetch() {
    timeout 5 wget -qO- "http://$1"
}

serve() {
    mkdir -p /www/cgi-bin /reports
    cat >/www/cgi-bin/index.cgi <<END
#!/bin/sh
echo
echo $NAME:$VERSION
cat /data/*
for report in /reports/*; do
    [ -s "\$report" ] && [ \$((\$(date +%s) - \$(cat "\$report"))) -lt 5 ] && basename "\$report"
done
for peer in $peers; do timeout 5 wget -qO- "http://\$peer/"; done
END
    cat >/www/cgi-bin/report <<'END'
#!/bin/sh
date +%s >"/reports/$QUERY_STRING"
echo
END
    chmod +x /www/cgi-bin/*
    httpd -p "${PORT:-80}" -h /www 2>/dev/null
    while :; do pause 9; done
}

if [ -e "/delays/$NAME" ]; then pause 10; fi

case $role in
# Looks its peers up for each request.
server) serve ;;
# Exits unless its peers answer at its start, as many applications do without their database.
strict)
    for peer in $peers; do fetch "$peer/" || exit 1; done
    serve
    ;;
# Looks its peer up only at its start, and exits if that fails, as nginx does.
proxy)
    peers=$(timeout 5 wget -O /dev/null "http://$peers/" 2>&1 | sed -n 's/^Connecting to .* (\(.*\))$/\1/p')
    [ -n "$peers" ] || exit 1
    serve
    ;;
# Exits when it loses its queue.
worker)
    while fetch "$peers/cgi-bin/report?$NAME:$VERSION" >/dev/null; do pause 1; done
    exit 1
    ;;
job)
    for peer in $peers; do fetch "$peer/" || exit 1; done
    echo "$NAME:$VERSION" >"/data/$NAME"
    ;;
esac
