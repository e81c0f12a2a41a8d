# Functions for defaults.txt. The CA tls has the kit's offline root, and corp has a root in the cluster.

STORAGE=/run/shared/storage
PINNED=/run/shared/pinned
declare -A NGINX_PORT=([tls]=8443 [corp]=9443)

# create_storage mounts a FUSE file system, which a node takes for remote storage. A machine sees it
# after its next boot.
create_storage() {
	mkdir /run/storage $STORAGE
	bindfs /run/storage $STORAGE
}

mount_storage() { sudo mount --mkdir --bind $STORAGE /var/backups/chancery; }

# Functions for the admin.

# save_public_keys runs once. Every later signature is checked against these files.
save_public_keys() {
	local ca
	mkdir -p $PINNED $CREDENTIALS/{good,revoked}
	cp prod/root.pem $PINNED/tls-root.pem
	chancery issuer show corp --roots $PINNED/corp-root.pem
	for ca in tls corp; do
		chancery cert issue --issuer $ca --dns app.example.com --out $PINNED/$ca-server.pem --key-out $PINNED/$ca-server.key
		issuer_key $PINNED/$ca-server.pem >$PINNED/$ca.pub
	done
	chancery key export people --out $PINNED/people.pub
	chancery key export release --out $PINNED/release.pub
}

# issuer_key FILE prints the public key of the second certificate in a chain.
issuer_key() { sed '1,/END CERT/d' "$1" | openssl x509 -noout -pubkey; }

register_servers() {
	chancery consumer register nginx --key tls --probe-as chancery-probe --clients-only --owner ops@example.com --out nginx.token
	chancery consumer enrol nginx --enrolment nginx.token --probe-key --context-out /run/shared/consumer-nginx.context
	chancery consumer register sshd --key people --probe-as chancery-probe --owner ops@example.com --out sshd.token
	chancery consumer enrol sshd --enrolment sshd.token --context-out /run/shared/consumer-sshd.context
}

# same_keys_sign NAME NODE... uses every key on each node, and stores the certificates as NAME-NODE.
same_keys_sign() {
	local node addr file ca
	for node in "${@:2}"; do
		addr=$node.example.com:7600
		file=$CREDENTIALS/good/$1-$node
		for ca in tls corp; do
			chancery cert issue --issuer $ca --profile client --dns "$1.example.com" --out "$file.$ca.pem" --key-out "$file.$ca.key" --addr "$addr"
			openssl verify -CAfile $PINNED/$ca-root.pem -untrusted "$file.$ca.pem" "$file.$ca.pem"
			issuer_key "$file.$ca.pem" | diff $PINNED/$ca.pub -
		done

		ssh-keygen -q -t ed25519 -N '' -f "$file.ssh"
		chancery ssh sign people --public-key "$file.ssh.pub" --login carol --addr "$addr"
		ssh-keygen -L -f "$file.ssh-cert.pub" | grep 'Signing CA' | grep -F "$(ssh-keygen -l -f $PINNED/people.pub | cut -d ' ' -f 2)"

		chancery sign release --in "$file.ssh.pub" --out "$file.sig" --addr "$addr"
		openssl dgst -sha256 -verify $PINNED/release.pub -signature "$file.sig" "$file.ssh.pub"
	done
}

# revoke_all NAME... revokes the certificates that same_keys_sign has stored under those names.
revoke_all() {
	local name
	for name; do
		chancery cert revoke "$CREDENTIALS/good/$name.tls.pem" --reason keyCompromise
		chancery cert revoke "$CREDENTIALS/good/$name.corp.pem" --reason keyCompromise
		chancery ssh revoke "$CREDENTIALS/good/$name.ssh-cert.pub" --reason keyCompromise
		mv "$CREDENTIALS/good/$name".* $CREDENTIALS/revoked
	done
}

# Functions for app.

# start_servers follows the verifier guide. nginx gets the CRLs of tls from the verifier agent, and
# those of corp from crl fetch. sshd trusts only the public key from the start.
start_servers() {
	local reload='RELOAD=systemctl try-reload-or-restart nginx.service'
	install_credentials
	printf '%s\n' "OPTIONS=--roots $PINNED/tls-root.pem --out crls.pem --probe https://127.0.0.1:${NGINX_PORT[tls]}/" "$reload" |
		sudo tee /etc/chancery/consumer-nginx.env
	printf '%s\n' URL=http://pki.example.com:7601/crl/corp.pem ROOTS=$PINNED/corp-root.pem "$reload" | sudo tee /etc/chancery/crl-corp.env
	echo 'OPTIONS=--out people.pub --revoked-out people.krl --probe ssh://127.0.0.1:22' | sudo tee /etc/chancery/consumer-sshd.env
	sudo useradd --system --shell /usr/sbin/nologin --password '*' chancery-probe
	sudo useradd --password '*' carol
	sudo systemctl start chancery-consumer@{nginx,sshd}.service chancery-crl-daemon@corp.service
	eventually ls $FILES/{nginx/crls.pem,sshd/people.krl} /var/lib/chancery-crl/corp/crls.pem

	sudo tee /etc/nginx/nginx.conf <<-END
		user www-data; pid /run/nginx.pid; events {}
		http {
		  $(nginx_server tls $FILES/nginx/crls.pem)
		  $(nginx_server corp /var/lib/chancery-crl/corp/crls.pem)
		}
	END
	printf '%s\n' "TrustedUserCAKeys $PINNED/people.pub" "RevokedKeys $FILES/sshd/people.krl" | sudo tee /etc/ssh/sshd_config.d/people.conf
	sudo systemctl restart nginx ssh
}

# nginx_server CA CRL_FILE
nginx_server() {
	cat <<-END
		server {
		  listen ${NGINX_PORT[$1]} ssl;
		  ssl_certificate $PINNED/$1-server.pem; ssl_certificate_key $PINNED/$1-server.key;
		  ssl_verify_client on; ssl_verify_depth 2; ssl_client_certificate $PINNED/$1-root.pem;
		  ssl_crl $2;
		  ssl_session_cache off; ssl_session_tickets off;
		  error_page 495 /verdict;
		  location / { return 200 \$ssl_client_verify; }
		}
	END
}

# replace_bundles edits the context files as disaster-recovery.md#who-needs-a-new-ca-bundle does.
replace_bundles() {
	scp admin.example.com:prod/ca.pem .
	sudo sed -i -e '/^-----BEGIN/,/^-----END/d' -e '/^addrs:/r ca.pem' /etc/chancery/consumer-{nginx,sshd}.context
}

# ask_nginx_of CA FILE
ask_nginx_of() { curl -sS --cacert "$PINNED/$1-root.pem" --cert "$2" --key "${2%.pem}.key" "https://app.example.com:${NGINX_PORT[$1]}/"; }

# servers_agree waits until nginx and sshd reject every revoked certificate. They must accept the others.
servers_agree() {
	local ca
	for ca in tls corp; do
		eventually each revoked $ca.pem expect '^FAILED:certificate revoked$' ask_nginx_of $ca
		each good $ca.pem expect '^SUCCESS$' ask_nginx_of $ca
	done
	eventually each revoked ssh expect 'Permission denied' ask_sshd
	each good ssh expect '^carol$' ask_sshd
}
