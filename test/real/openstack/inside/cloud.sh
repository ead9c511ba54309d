#!/bin/bash
# Runs in the installed directory, in namespaces whose only network interfaces are lo and Nova's taps.
#   seed          creates the databases, once
#   run           starts the database server with a copy of them
#   service NAME  runs one service, and sends it each signal that a line of input names
# The last two print a line when they are ready, and kill what they started when their input ends.
set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 HOME=/root PYTHONWARNINGS=ignore PYTHONPATH=/inside OPENBLAS_NUM_THREADS=1
S=/state
if ip -o link | grep -qvE '^[0-9]+: (lo|tap[0-9a-f]{8}-[0-9a-f]{2}|[a-z0-9_]+@NONE):'; then
	echo "refusing to start in a network namespace with more than loopback" >&2
	exit 1
fi

# await PORT waits until the service that was started last listens.
await() {
	local end=$((SECONDS + 600))
	until (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; do
		if [ $SECONDS -ge $end ] || ! kill -0 $!; then
			echo "nothing listens on port $1" >&2
			exit 1
		fi
		sleep 0.2
	done
}

# start NAME COMMAND... runs a service in the background.
start() {
	local name=$1
	shift
	"$@" </dev/null >>"$S/log/$name.log" 2>&1 &
}

# Debian's packages with the services' programs need systemd, so these call the modules.
main() {
	local module=$1
	shift
	exec python3 -c "import sys; from $module import main; sys.argv[0] = '$module'; sys.exit(main())" "$@"
}
wsgi() {
	exec python3 -c "
import socketserver, wsgiref.simple_server as s
from $1 import $2 as application
class Server(socketserver.ThreadingMixIn, s.WSGIServer): request_queue_size: int = 128
s.make_server('127.0.0.1', $3, application(), Server).serve_forever()"
}

machine() {
	ip link set lo up
	hostname cloud
	mount -t tmpfs tmpfs /dev/shm
	mount -t tmpfs tmpfs /run
	mount -t sysfs -o ro sysfs /sys
	mount -t tmpfs tmpfs /srv
	mkdir -p /dev/net
	[ -e /dev/net/tun ] || mknod /dev/net/tun c 10 200
	# shellcheck source=test/real/openstack/inside/configure.sh
	. /inside/configure.sh
	start memcached memcached -u root -l 127.0.0.1
}

# OpenStack does not repeat a transaction that snapshot isolation rejects, which is on by default
# in MariaDB 11.8. With it, one of two simultaneous first logins of a user fails with HTTP 500.
database() {
	start mariadb mariadbd --no-defaults --user=root --datadir=$S/db --socket=/run/db.sock --bind-address=127.0.0.1 \
		--skip-grant-tables --innodb-flush-log-at-trx-commit=0 --innodb-flush-method=nosync --innodb-use-native-aio=0 \
		--innodb-log-file-size=8M --innodb-file-per-table=0 --debug-no-sync --innodb-snapshot-isolation=0
	mariadb=$!
	await 3306
}

# service NAME becomes a service. Any other name is a compute host, whose settings /state/NAME.conf overrides.
service() {
	local nova=(--config-file /etc/nova/nova.conf)
	case $1 in
	keystone) wsgi keystone.server.wsgi initialize_public_application 5000 ;;
	placement) wsgi placement.wsgi init_application 8778 ;;
	neutron) main neutron.cmd.eventlet.server --config-file /etc/neutron/neutron.conf ;;
	cinder-*) main "cinder.cmd.${1#*-}" --config-file /etc/cinder/cinder.conf ;;
	nova-conductor) main nova.cmd.conductor "${nova[@]}" --config-file /etc/nova/conductor.conf ;;
	nova-*) main "nova.cmd.${1#*-}" "${nova[@]}" ;;
	other-cell) exec socat TCP4-LISTEN:3307,bind=127.0.0.1,fork,reuseaddr,nodelay TCP4:127.0.0.1:3306,nodelay ;;
	rabbitmq) # The script in /usr/sbin changes the user and writes outside the state directory.
		mkdir -p $S/rabbit
		exec env HOME=$S/rabbit RABBITMQ_{MNESIA,LOG}_BASE=$S/rabbit RABBITMQ_NODENAME=rabbit@localhost \
			RABBITMQ_NODE_IP_ADDRESS=127.0.0.1 ERL_EPMD_ADDRESS=127.0.0.1 RABBITMQ_ENABLED_PLUGINS_FILE=$S/rabbit/plugins \
			RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}' \
			/usr/lib/rabbitmq/bin/rabbitmq-server
		;;
	*)
		mkdir -p "$S/$1/instances"
		touch "$S/$1.conf"
		printf '[DEFAULT]\nhost = %s\nstate_path = %s\ncompute_driver = fake.FakeDriverWithoutFakeNodes\n' "$1" "$S/$1" >"$S/$1/nova.conf"
		main nova.cmd.compute "${nova[@]}" --config-file "$S/$1/nova.conf" --config-file "$S/$1.conf"
		;;
	esac
}

case $1 in
seed)
	rm -rf $S /seed
	machine
	mariadb-install-db --no-defaults --user=root --datadir=$S/db --skip-test-db --force --innodb-log-file-size=8M --innodb-use-native-aio=0
	database
	printf 'create database %s character set utf8;\n' keystone placement nova nova_api nova_cell0 nova_other neutron cinder | mariadb -S /run/db.sock
	(main keystone.cmd.manage db_sync)
	(main keystone.cmd.manage fernet_setup --keystone-user root --keystone-group root)
	(main keystone.cmd.manage bootstrap --bootstrap-password secret --bootstrap-region-id RegionOne \
		--bootstrap-{admin,internal,public}-url=http://127.0.0.1:5000/v3)
	(main placement.cmd.manage db sync)
	(main nova.cmd.manage api_db sync)
	(main nova.cmd.manage cell_v2 map_cell0)
	# An empty cell whose database a test can cut off. Nova searches the cells in this order.
	start other-cell service other-cell
	await 3307
	other=mysql+pymysql://root@127.0.0.1:3307/nova_other
	(main nova.cmd.manage cell_v2 create_cell --name other --database_connection $other --transport-url rabbit://127.0.0.1/other)
	(OS_DATABASE__CONNECTION=$other main nova.cmd.manage db sync --local_cell)
	(main nova.cmd.manage cell_v2 create_cell --name cell1)
	(main nova.cmd.manage db sync)
	(main cinder.cmd.manage --config-file /etc/cinder/cinder.conf db sync)
	(main neutron.db.migration.cli --config-file /etc/neutron/neutron.conf upgrade heads)
	kill "$mariadb"
	wait "$mariadb"
	mv $S/db /seed
	;;
run)
	machine
	cp -a /seed $S/db
	database
	echo started
	cat >/dev/null # The namespace's processes end with this one.
	;;
service)
	declare -A ports=([keystone]=5000 [placement]=8778 [neutron]=9696 [cinder-api]=8776 [nova-api]=8774 [other-cell]=3307 [rabbitmq]=5672)
	set -m # The service and its workers get a process group.
	start "$2" service "$2"
	set +m
	trap '{ kill -KILL -- -$!; wait $!; } 2>/dev/null' EXIT
	[ -z "${ports[$2]:-}" ] || await "${ports[$2]}"
	echo started
	while read -r signal; do
		kill "-$signal" -- -$!
		echo sent
	done
	;;
esac
