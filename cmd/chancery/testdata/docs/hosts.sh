# Sourced by the shell of each host in runbooks_test.go. It maps the commands of an installed node
# onto the development cluster in $DEV.

# Only the admin has a credential, and nodes have no client settings.
unset CHANCERY_CERT CHANCERY_CERT_KEY CHANCERY_CA
export CHANCERY_CONFIG_DIR=$HOME/.config/chancery
PUBLIC=${CHANCERY_PUBLIC%%,*}
case $HOST in
admin)
	mkdir -p prod/node
	cp "$DEV/ca.pem" "$ADMIN_CERT" "$ADMIN_KEY" prod
	chancery context add prod --ca prod/ca.pem --cert prod/admin.crt --cert-key prod/admin.key
	;;
app) export CHANCERY_CA=$DEV/admin/home/prod/ca.pem ;;
*)
	unset CHANCERY_ADDR CHANCERY_ADDRS
	export CHANCERY_CONFIG=$DEV/$HOST/chancery.toml SOFTHSM2_CONF=$DEV/$HOST/softhsm2.conf
	;;
esac

# sudo accepts only the commands that are known to work as root.
sudo() {
	case $* in
	# These act on the local node only if --config is given, which CHANCERY_CONFIG would hide.
	'chancery node '*) env -u CHANCERY_CONFIG "$@" ;;
	'chancery '* | 'systemctl '* | 'install '* | "rm -r $DEV/"*) "$@" ;;
	'apt install ./chancery_'*) exited || systemctl restart chancery ;;
	'/usr/share/chancery/setup-node --join-token '*) join_cluster "$3" && systemctl start chancery ;;
	*)
		echo "not expected to run as root: $*"
		return 1
		;;
	esac
}

# join_cluster TOKEN_FILE reuses the key pairs in the HSM if there are any, as a waiting server does.
join_cluster() {
	local adopt=()
	! compgen -G "$DEV/$HOST/tokens/*/*-*.object" >/dev/null || adopt=(--adopt)
	chancery join "${adopt[@]}" --token-file "$1"
}

# install ignores the owner and group.
install() {
	local args=()
	while (($#)); do
		case $1 in
		-o | -g) shift ;;
		*) args+=("$1") ;;
		esac
		shift
	done
	command install "${args[@]}"
}

# Like the unit, systemctl start returns once the node's listeners respond.
systemctl() {
	case $* in
	'stop chancery') kill "$(<"$DEV/$HOST/pid")" && eventually exited ;;
	'start chancery' | 'enable --now chancery') chancery dev start "$HOST" --dir "$DEV" ;;
	'restart chancery') systemctl stop chancery && systemctl start chancery ;;
	*) return 1 ;;
	esac
}

exited() { ! kill -0 "$(<"$DEV/$HOST/pid")" 2>/dev/null; }

# scp copies between the hosts' directories.
scp() {
	local arg paths=()
	for arg; do
		case $arg in
		*.example.com:/*) arg=$DEV/${arg%%.*}${arg#*:} ;;
		*.example.com:*) arg=$DEV/${arg%%.*}/home/${arg#*:} ;;
		esac
		paths+=("$arg")
	done
	cp "${paths[@]}"
}

# The remaining functions are for the scenarios in testdata/runbooks.

crash() { chancery dev kill "$HOST" --dir "$DEV"; }
wipe_disk() { rm -r "$DEV/$HOST/data"; }
wipe_hsm() { find "$DEV/$HOST/tokens" -name '*-*.object' -delete; }
