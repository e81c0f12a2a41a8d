# Functions for kit.txt.

# with_kit COMMAND ARG... runs a ceremony command without the passphrase that the harness would add.
with_kit() { chancery ceremony "$@" --kit kit; }
sign_request() { with_kit run /media/usb/request --out /media/usb/response --yes "$@"; }

# declare_kit_keys prints what kit.txt adds to pki.toml.
declare_kit_keys() {
	cat <<-'END'
		[keys.firmware]
		purpose = "artifact"
		custody = "shared"
		escrow = "escrow.pub"
		owner = "pki@example.com"
		reason = "drill"
		[keys.tsa]
		purpose = "timestamp"
		issuer = "tls"
		owner = "pki@example.com"
		reason = "drill"
		policy = { lead = "1s" }
	END
}

pin_firmware() { chancery key export firmware >firmware.pub; }

# verifies FILE checks a certificate against the current root, with the CRLs of its whole chain.
verifies() {
	chancery crl fetch --url http://pki.example.com:7601/crl/tls.pem --roots prod/root.pem --out kit.crls &&
		openssl verify -x509_strict -crl_check_all -CAfile prod/root.pem -CRLfile kit.crls -untrusted "$1" "$1"
}

signs_everywhere() {
	local node
	for node in $N1 $N2 $N3; do
		rm -f leaf.pem leaf.key
		chancery cert issue --issuer tls --dns leaf.example.com --out leaf.pem --key-out leaf.key --addr "$node"
		verifies leaf.pem
		chancery sign firmware --in /etc/hosts --out hosts.sig --addr "$node"
		openssl dgst -sha256 -verify firmware.pub -signature hosts.sig /etc/hosts
	done
}

# timestamps checks a timestamp of each node against the current root.
timestamps() {
	local node
	openssl ts -query -data /etc/hosts -cert -sha256 -out hosts.tsq
	for node in n1 n2 n3; do
		curl -fsS -H 'Content-Type: application/timestamp-query' --data-binary @hosts.tsq "http://$node.example.com:7601/tsa/tsa" -o hosts.tsr &&
			openssl ts -verify -queryfile hosts.tsq -in hosts.tsr -CAfile prod/root.pem || return
	done
}

# only_members_wrote DIR checks that a backup directory has no snapshot or journal of a restored node.
only_members_wrote() {
	local file
	for file in "$1"/state-*; do
		chancery restore --check --identity /run/shared/old/backup.key --ca /run/shared/members.pem "$file"
	done
	diff /dev/null <(ls "$1" | grep -E '^journal-0+1-' | grep -Eo -- '-n[0-9]-' | sort | uniq -d)
}

# save_records NAME writes every audit record in the backup storage to a file. It fails unless they
# include a signature of each node.
save_records() {
	local file
	cat /run/shared/*/backup.key >backup.keys
	for file in /srv/chancery/journal-*; do
		rm -rf segment && mkdir segment &&
			chancery backup decrypt --identity backup.keys --dir segment "$file" >&2 &&
			chancery audit export --dir segment || return
	done | sort -u >"$1" && (($(grep -c '"firmware"' "$1") >= 3))
}

# still_stored EARLIER LATER compares two files of save_records. LATER must also have new records.
still_stored() { diff /dev/null <(comm -23 "$1" "$2") && ! cmp -s "$1" "$2"; }
