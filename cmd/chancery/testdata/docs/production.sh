# Installs the production layout of docs/operations/install.md on SoftHSM, and makes the CLI its
# admin. The addresses are fixed, so it needs a network namespace. Sourcing it starts no node.
declare -A node_pids
export CHANCERY_ADDRS=127.0.0.11:7600,127.0.0.12:7600,127.0.0.13:7600 CHANCERY_PUBLIC=http://127.0.0.11:7601
export CHANCERY_CA=$PWD/prod/ca.pem CHANCERY_CERT=$PWD/prod/admin.crt CHANCERY_CERT_KEY=$PWD/prod/admin.key

# start_node NUMBER [VARIABLE=VALUE]... starts or restarts a node.
start_node() {
	local dir=$DEV/n$1
	if [[ ${node_pids[$1]:-} ]]; then stop_agent "${node_pids[$1]}"; fi
	env -i PATH="$PATH" SOFTHSM2_CONF="$dir/softhsm2.conf" "${@:2}" chancery server --config "$dir/chancery.toml" >>"$dir/log" 2>&1 &
	node_pids[$1]=$!
}

node_ready() { curl -fsS "http://127.0.0.1$1:7601/readyz?for=sign"; }

install_production() {
	local n dir host
	openssl rand -hex 16 >passphrase
	chancery ceremony init kit --name 'Example Root CA' --permit-dns example.com --password-file passphrase
	chancery cluster bootstrap prod --no-wait --kit kit.pub --tls-host pki.example.com --peers 127.0.0.11,127.0.0.12,127.0.0.13
	mkdir "$DEV"
	for n in 1 2 3; do
		dir=$DEV/n$n host=127.0.0.1$n
		cp -r prod/node "$dir"
		mkdir "$dir/backups"
		"$TESTDATA/../../../../scripts/softhsm-token" --dir "$dir" --label chancery
		sed -i -E -e "1i node_name = 'n$n'" -e "s,/var/lib/chancery|/etc/chancery,$dir,; s,/var/backups/chancery,$dir/backups," "$dir/chancery.toml"
		cat >>"$dir/chancery.toml" <<-END
			[listen]
			api = "$host:7600"
			public = "$host:7601"
			node = "$host:7602"
			gossip = "$host:7603"
			metrics = "off"
		END
		start_node $n
	done
	trap 'kill "${node_pids[@]}"; wait "${node_pids[@]}"' EXIT
	for n in 1 2 3; do eventually node_ready $n; done
	chancery cluster ca --config "$DEV/n1/chancery.toml" >prod/ca.pem
	for n in 1 2 3; do chancery node wait "n$n"; done
	chancery apply -f prod/pki.toml
	chancery ceremony request --out request
	chancery ceremony run request --kit kit --password-file passphrase --out response --yes
	chancery ceremony deliver response
}
