# shellcheck shell=bash
# Writes the services' configuration. cloud.sh sources it.

db() { echo "connection = mysql+pymysql://root@127.0.0.1/$1"; }
login='auth_type = password
auth_url = http://127.0.0.1:5000/v3
username = services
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
common="$tokens
[oslo_concurrency]
lock_path = $S/lock
[oslo_messaging_notifications]
driver = noop
[oslo_messaging_rabbit]
rabbit_interval_max = 1
[DEFAULT]
transport_url = rabbit://guest:guest@127.0.0.1:5672/
my_ip = 127.0.0.1"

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
# Pages have two items, so that every test reads several.
cat >/etc/nova/nova.conf <<END
$common
enabled_apis = osapi_compute
osapi_compute_listen = 127.0.0.1
osapi_compute_workers = 1
state_path = $S/nova
periodic_fuzzy_delay = 0
vif_plugging_timeout = 0
vif_plugging_is_fatal = false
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
max_retries = 0
[quota]
instances = -1
cores = -1
[workarounds]
# The lab's guest is a boot sector without a partition table, which Nova would reject.
disable_deep_image_inspection = true
[vnc]
enabled = false
[placement]
$login
[neutron]
$login
[cinder]
$login
http_retries = 0
[service_user]
send_service_user_token = true
$login
END
# The conductor gives up on the scheduler after 20 s instead of 60.
printf '[DEFAULT]\nrpc_response_timeout = 20\n' >/etc/nova/conductor.conf
cat >/etc/neutron/neutron.conf <<END
$common
bind_host = 127.0.0.1
api_paste_config = /usr/share/neutron-common/api-paste.ini
api_workers = 1
rpc_workers = 0
rpc_state_report_workers = 0
state_path = $S/neutron
core_plugin = ml2
dhcp_agent_notification = false
notify_nova_on_port_status_changes = false
notify_nova_on_port_data_changes = false
[ml2]
type_drivers = local
tenant_network_types = local
mechanism_drivers = labswitch
[database]
$(db neutron)
END
cat >/etc/cinder/cinder.conf <<END
$common
osapi_volume_listen = 127.0.0.1
osapi_volume_workers = 1
api_paste_config = /usr/share/cinder-common/api-paste.ini
state_path = $S/cinder
enabled_backends = nfs
periodic_fuzzy_delay = 0
[nfs]
volume_driver = cinder.volume.drivers.nfs.NfsDriver
nas_host = 127.0.0.1
nas_share_path = /volumes
nas_secure_file_operations = true
nas_secure_file_permissions = false
nfs_mount_point_base = /srv/volumes
[database]
$(db cinder)
END
# /srv is shared already, so Cinder and Nova find the same files without mounting anything.
ln -sf /usr/bin/true /usr/sbin/mount.nfs
