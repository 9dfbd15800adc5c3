#!/bin/sh
# Writes the archive of an image with BusyBox and this machine's PostgreSQL to the given path. Like the official image,
# `/bin/database` runs as user 999, and initializes `/var/lib/postgresql/data` if that is empty.
set -eu
tree=$1.tree
mkdir -p "$tree/bin" "$tree/etc" "$tree/tmp" "$tree/notes" "$tree/cache"
cd "$tree"

home=$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 | sort -V | tail -n 1)
programs="$home/bin/postgres $home/bin/initdb $home/bin/pg_isready $home/lib/plpgsql.so $home/lib/dict_snowball.so"
for program in $programs; do
    cp --parents "$program" .
    ldd "$program" | grep -o '/[^ ]*' | xargs cp --parents --dereference --target-directory .
done
cp --parents --recursive --dereference "/usr/share/postgresql/${home##*/}" /usr/share/zoneinfo/UTC .

cp /usr/bin/busybox bin
for name in sh cat sync; do
    ln -s busybox "bin/$name"
done
ln -s "$home/bin/pg_isready" bin/pg_isready
printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n' >etc/passwd
chown 999:999 notes cache
chmod 1777 tmp

cat >bin/database <<END
#!/bin/sh
set -e
export PGDATA=/var/lib/postgresql/data
if [ ! -f \$PGDATA/PG_VERSION ]; then
    $home/bin/initdb --no-locale --auth=trust
    echo 'host all all all trust' >>\$PGDATA/pg_hba.conf
fi
exec $home/bin/postgres -c 'listen_addresses=*' -c unix_socket_directories=/tmp -c shared_buffers=16MB
END
chmod +x bin/database

tar --create --file "$1" .
