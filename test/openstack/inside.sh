#!/bin/bash
# Runs in the installed directory, in namespaces whose only network interface is lo.
#   seed          creates the databases, once
#   run           starts the control plane from a copy of them
#   compute NAME  runs one nova-compute; /state/NAME.conf overrides its settings
# The last two kill what they started when their standard input ends.
set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 HOME=/root PYTHONWARNINGS=ignore
S=/state
if ip -o link | grep -qvE '^[0-9]+: (lo|[a-z0-9_]+@NONE):'; then
	echo "refusing to start in a network namespace with more than loopback" >&2
	exit 1
fi

# await PORT waits until something listens.
await() {
	local end=$((SECONDS + 600))
	until (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; do
		[ $SECONDS -lt $end ] || { echo "nothing listens on port $1" >&2; exit 1; }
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

db() { echo "connection = mysql+pymysql://root@127.0.0.1/$1"; }
login='auth_type = password
auth_url = http://127.0.0.1:5000/v3
username = admin
password = secret
project_name = admin
user_domain_id = default
project_domain_id = default
region_name = RegionOne'
tokens="[keystone_authtoken]
www_authenticate_uri = http://127.0.0.1:5000/v3
memcached_servers = 127.0.0.1:11211
service_token_roles = admin
service_token_roles_required = true
$login"
bus='transport_url = rabbit://guest:guest@127.0.0.1:5672/'

# Pages have two items, so that every test reads several.
configure() {
	mkdir -p $S/{log,pid,lock} /etc/{keystone,placement,nova}
	printf '127.0.0.1 localhost cloud\n' >/etc/hosts
	cat >/etc/keystone/keystone.conf <<END
[database]
$(db keystone)
[identity]
password_hash_rounds = 4
[cache]
backend = dogpile.cache.memcached
memcache_servers = 127.0.0.1:11211
END
	printf '[placement_database]\n%s\n[api]\nauth_strategy = keystone\n%s\n' "$(db placement)" "$tokens" >/etc/placement/placement.conf
	cat >/etc/nova/nova.conf <<END
[DEFAULT]
$bus
my_ip = 127.0.0.1
enabled_apis = osapi_compute
osapi_compute_listen = 127.0.0.1
osapi_compute_workers = 1
state_path = $S/nova
periodic_fuzzy_delay = 0
[api]
max_limit = 2
[wsgi]
api_paste_config = /usr/share/nova-common/api-paste.ini
[conductor]
workers = 1
[scheduler]
workers = 1
discover_hosts_in_cells_interval = 2
[api_database]
$(db nova_api)
[database]
$(db nova)
[quota]
instances = -1
cores = -1
[vnc]
enabled = false
[oslo_concurrency]
lock_path = $S/lock
[oslo_messaging_notifications]
driver = noop
[placement]
$login
[neutron]
$login
$tokens
END
}

machine() {
	ip link set lo up
	hostname cloud
	mount -t tmpfs tmpfs /dev/shm
	mount -t tmpfs tmpfs /run
	mount -t sysfs -o ro sysfs /sys
	configure
	start memcached memcached -u root -l 127.0.0.1
}

database() {
	start mariadb mariadbd --no-defaults --user=root --datadir=$S/db --socket=/run/db.sock --bind-address=127.0.0.1 \
		--skip-grant-tables --innodb-flush-log-at-trx-commit=0 --innodb-flush-method=nosync --innodb-use-native-aio=0 \
		--innodb-log-file-size=8M --innodb-file-per-table=0 --debug-no-sync
	mariadb=$!
	await 3306
}

case $1 in
seed)
	rm -rf $S /seed
	machine
	mariadb-install-db --no-defaults --user=root --datadir=$S/db --skip-test-db --force --innodb-log-file-size=8M --innodb-use-native-aio=0
	database
	printf 'create database %s character set utf8;\n' keystone placement nova nova_api nova_cell0 | mariadb -S /run/db.sock
	(main keystone.cmd.manage db_sync)
	(main keystone.cmd.manage fernet_setup --keystone-user root --keystone-group root)
	(main keystone.cmd.manage bootstrap --bootstrap-password secret --bootstrap-region-id RegionOne \
		--bootstrap-{admin,internal,public}-url=http://127.0.0.1:5000/v3)
	(main placement.cmd.manage db sync)
	(main nova.cmd.manage api_db sync)
	(main nova.cmd.manage cell_v2 map_cell0)
	(main nova.cmd.manage cell_v2 create_cell --name cell1)
	(main nova.cmd.manage db sync)
	kill "$mariadb"
	wait "$mariadb"
	mv $S/db /seed
	;;
run)
	machine
	cp -a /seed $S/db
	mkdir -p $S/rabbit
	# The script in /usr/sbin changes the user and writes outside the state directory.
	start rabbit env HOME=$S/rabbit RABBITMQ_{MNESIA,LOG}_BASE=$S/rabbit RABBITMQ_NODENAME=rabbit@localhost \
		RABBITMQ_NODE_IP_ADDRESS=127.0.0.1 ERL_EPMD_ADDRESS=127.0.0.1 RABBITMQ_ENABLED_PLUGINS_FILE=$S/rabbit/plugins \
		RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}' \
		/usr/lib/rabbitmq/bin/rabbitmq-server
	database
	start keystone wsgi keystone.server.wsgi initialize_public_application 5000
	start placement wsgi placement.wsgi init_application 8778
	await 5000
	await 8778
	await 5672
	echo started
	read -r # the catalog is filled
	for name in conductor scheduler api; do
		start nova-$name main nova.cmd.$name --config-file /etc/nova/nova.conf
	done
	await 8774
	echo started
	cat >/dev/null # The namespace's processes end with this one.
	;;
compute)
	mkdir -p "$S/$2/instances"
	printf '[DEFAULT]\nhost = %s\nstate_path = %s\ncompute_driver = fake.FakeDriver\n' "$2" "$S/$2" >"$S/$2/nova.conf"
	start "$2" main nova.cmd.compute --config-file /etc/nova/nova.conf --config-file "$S/$2/nova.conf" --config-file "$S/$2.conf"
	cat >/dev/null
	kill -KILL $!
	;;
esac
