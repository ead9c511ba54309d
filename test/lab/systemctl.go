package lab

// managerSettings holds the drop-ins as they were at the last "systemctl daemon-reload".
const managerSettings = initRunDir + "/system.conf"

// systemctl stands in for the program of that name on a host, and answers what Haven asks of it.
// As in stock systemd, RebootWatchdogSec is on until a drop-in turns it off and is loaded.
const systemctl = `#!/bin/sh
case "$*" in
list-jobs*) ;;
is-system-running)
	state=$(cat ` + systemState + `)
	echo "$state"
	[ "$state" = running ]
	;;
daemon-reload) cat /run/systemd/system.conf.d/*.conf >` + managerSettings + ` 2>/dev/null || true ;;
"show --value --property="*WatchdogUSec)
	property=${3#--property=}
	{
		printf '%s\n' RuntimeWatchdogSec=0 RebootWatchdogSec=10min KExecWatchdogSec=0
		cat ` + managerSettings + ` 2>/dev/null
	} | sed -n "s/^${property%USec}Sec=//p" | tail -n 1
	;;
*)
	echo "the lab's systemctl does not implement: $*" >&2
	exit 1
	;;
esac
`
