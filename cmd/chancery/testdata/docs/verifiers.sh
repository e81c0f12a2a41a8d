# integration/verifiers runs the recipes with their real servers.
PATH=$PWD:$PATH:/usr/sbin

clean_up() {
	[[ -z ${agent:-} ]] || stop_agent "$agent"
	[[ ! -f nginx.pid ]] || stop_agent "$(<nginx.pid)"
}
trap clean_up EXIT

start_nginx() {
	local run=(chancery --context ./consumer-nginx.context consumer run nginx --format crl --roots root.pem --out crls.pem)
	chancery cert issue localhost --issuer dev --out server.pem --key-out server.key
	cat >nginx.conf <<-'END'
		pid nginx.pid; error_log error.log; events {}
		http {
		  access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
		  ssl_certificate server.pem; ssl_certificate_key server.key;
		  ssl_verify_client on; ssl_verify_depth 2; ssl_client_certificate root.pem; ssl_crl crls.pem;
		  server { listen 127.0.0.1:8443 ssl; return 204; }
		}
	END
	nginx -p "$PWD" -c nginx.conf
	(exec "${run[@]}" --exec 'nginx -p "$PWD" -c nginx.conf -s reload' --probe https://127.0.0.1:8443/) >agent.log 2>&1 &
	agent=$!
}

check_verifiers() {
	openssl verify -crl_download -crl_check -CAfile root.pem -untrusted issuer.pem phone.pem
	ocsptool --ask --load-cert phone.pem --load-issuer issuer.pem | grep 'OCSP Response: Success'
	chancery cert revoke phone.pem --reason keyCompromise
	refused revoked vfychain -d sql:. -pp -u 0 -g leaf -m ocsp -s failIfNoInfo -m crl -s failIfNoInfo \
		-a phone.pem -a issuer.pem
}

# check_updater runs the page's options against an updater that reads its key only when it restarts.
check_updater() {
	printf '#!/bin/sh\ncp plugins.pub loaded.pub\n' >systemctl
	printf '#!/bin/sh\nopenssl dgst -sha256 -verify loaded.pub -signature "$3" "$2"\n' >updaterctl
	chmod +x systemctl updaterctl
	chancery key create plugins --purpose artifact --custody shared --no-escrow --owner ops@example.com --reason test
	chancery consumer register updater --key plugins --owner ops@example.com --out updater.enrolment
	chancery consumer enrol updater --enrolment updater.enrolment --context-out updater.context
	local reload
	reload=$(sed -n 's/^RELOAD=//p' consumer-updater.env)
	eventually run_updater_agent "$reload" # a node signs the sample in the background

	chancery key replace plugins --emergency --reason keyCompromise
	eventually updater_is trusts ''
	eventually updater_is tested "$reload"
	chancery log list --kind consumer.dropped -o json | check_json 'any(..; .consumer? == "updater")'
}

# run_updater_agent RELOAD
run_updater_agent() {
	eval "chancery --context ./updater.context consumer run updater --once --exec \"\$1\" $(sed -n 's/^OPTIONS=//p' consumer-updater.env)"
}

# updater_is STATE RELOAD
updater_is() {
	run_updater_agent "$2" || true
	chancery report revocations --key plugins -o json | check_json ".items[0].verifiers[0].state == \"$1\""
}
