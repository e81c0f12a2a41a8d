# Functions for guides.txt.

# open_guide NAME sets up a guide as its test on a development cluster does, in a directory that all
# machines share. The link to prod works only on the admin's machine.
open_guide() {
	mkdir "/run/shared/$1"
	cd "/run/shared/$1"
	ln -s ~/prod
	TESTDATA=/run/shared/docs
	. "$TESTDATA/$1.sh"
}

# check_console NODE... signs in as a browser that trusts only the root, and that reaches each node
# in turn. A link works once.
check_console() {
	local node link enter
	for node; do
		link=$(chancery console --print)
		[[ $link == 'https://pki.example.com:7600/console/#'* ]]
		enter=(curl -fsS --cacert prod/root.pem --connect-to "::$node.example.com:" --cookie-jar cookies --cookie cookies)
		rm -f cookies
		eventually "${enter[@]}" -o /dev/null "$link"
		"${enter[@]}" --json "{\"code\": \"${link#*#}\"}" https://pki.example.com:7600/console/session
		eventually "${enter[@]}" -o /dev/null https://pki.example.com:7600/v1/status
		refused 401 "${enter[@]}" --json "{\"code\": \"${link#*#}\"}" https://pki.example.com:7600/console/session
	done
	shows '^https://n2.example.com:7600/' chancery console --print --addr n2.example.com:7600
}

configure_sshd() {
	sudo install -m 0644 people.pub people.krl /etc/ssh
	sudo install -m 0644 people.conf /etc/ssh/sshd_config.d
	sudo systemctl restart ssh
}

# sign_windows_program runs the guide's commands for osslsigncode on a minimal PE file.
sign_windows_program() {
	python3 - >app.exe <<'END'
import struct, sys
image = bytearray(1024)
struct.pack_into("<2s58xI", image, 0, b"MZ", 64)
struct.pack_into("<4sHH12xHHH", image, 64, b"PE", 0x8664, 0, 240, 0x22, 0x20B)
struct.pack_into("<II20xI44xI", image, 120, 4096, 512, 512, 16)
sys.stdout.buffer.write(image)
END
	zcat -f /usr/share/doc/chancery/docs/guides/code-signing.md* | sed -n '/curl .*chain.pem/,/osslsigncode verify/p' |
		sed s,/issuers/dev/,/issuers/signers/, >windows.sh
	env public="$public" CHANCERY_CA="$CHANCERY_CA" bash -e windows.sh
	test -s signed.exe
}

# change_pin acts as the vendor's tool, and leaves the new PIN in the file that the reader types.
change_pin() {
	echo another-test-pin >typed
	sudo -u chancery env -C / pkcs11-tool --module /usr/lib/softhsm/libsofthsm2.so --token-label chancery \
		--change-pin --pin "$(sudo cat /etc/chancery/pin)" --new-pin "$(<typed)"
	refused PIN sudo chancery keystore check
}

# signs_on HOST issues a certificate on that node.
signs_on() {
	chancery cert issue --issuer tls --dns www.example.com --out "$1.pem" --key-out "$1.key" --addr "$1:7600"
	openssl verify -CAfile prod/root.pem -untrusted "$1.pem" "$1.pem"
}

# rename_host OLD NEW MACHINE...
rename_host() {
	local name
	for name in "${@:3}"; do
		machine shell "$name" -c "sudo sed -i s/$1/$2/ /etc/hosts"
	done
}

# check_replica checks what the page promises of a read replica on app.
check_replica() {
	local public=http://app.example.com:7601
	chancery node show app -o json | check_json '.roles | any(. == "voter" or . == "signer") | not'
	refused 503 curl -fsS "$public/readyz?for=traffic"
	curl -fsS $public/crl/tls.pem >crls.pem
	openssl verify -crl_check_all -CAfile prod/root.pem -CRLfile crls.pem -untrusted www.pem www.pem
	curl -fsS --cacert prod/root.pem --connect-to ::app.example.com: https://pki.example.com:7601/keys/sessions/jwks.json
	sed '1,/END CERT/d' www.pem >issuer.pem
	eventually shows 'www.pem: good' openssl ocsp -url $public/ocsp -CAfile prod/root.pem -issuer issuer.pem -cert www.pem
}
