# dehydrated and Traefik enroll through nginx, and the audit journal has the clients' addresses.
PATH=$PATH:/usr/sbin
retry() { for _ in $(seq 600); do "$@" && return || sleep 0.2; done; return 1; }
pids=()
trap 'kill "${pids[@]}"; tail -n 20 nginx.log traefik.log' EXIT
touch nginx.log traefik.log

for n in 1 2 3; do
	chancery dev kill $n --dir "$DEV"
	config=$DEV/n$n/chancery.toml
	grep -q '^\[tls\]' "$config" || echo '[tls]' >>"$config"
	sed -i 's/^\[tls\]$/&\napi_min_version = "1.2"/' "$config"
	cat >>"$config" <<END
[trusted_proxies]
public = ["127.0.0.9"]
public_header = "x-forwarded-for"
api = ["127.0.0.9"]
api_header = "x-forwarded-for"
END
	chancery dev start $n --dir "$DEV"
done

jq '.keys += ["P-384", "RSA-4096"]' web.json >all-keys.json
retry chancery profile set web --file all-keys.json
chancery cert issue --issuer corp --ip 127.0.0.1 --out nginx.pem --key-out nginx.key
upstream() { tr , '\n' <<<"$1" | sed 's,.*//,,; s,.*,server &;,'; }
cat >nginx.conf <<END
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path body;
	proxy_temp_path proxy;
	upstream public { $(upstream "$CHANCERY_PUBLIC") }
	upstream api { $(upstream "$N1,$N2,$N3") }
	ssl_certificate nginx.pem;
	ssl_certificate_key nginx.key;
	proxy_bind 127.0.0.9;
	proxy_set_header Host \$http_host;
	proxy_set_header X-Forwarded-For \$proxy_add_x_forwarded_for;
	server { listen 127.0.0.1:8443 ssl; location / { proxy_pass https://public; } }
	server { listen 127.0.0.1:8445 ssl; location / { proxy_pass https://api; } }
}
END
nginx -p "$PWD" -c "$PWD/nginx.conf" -e nginx.log &
pids+=($!)
directory=https://127.0.0.1:8443/acme/corp/directory
retry curl -fsS --cacert root.pem -X OPTIONS https://127.0.0.1:8443/readyz
curl -fsS --cacert "$CHANCERY_CA" --tls-max 1.2 "https://${CHANCERY_PUBLIC##*/}/acme/corp/directory"

chancery acme bind web-01 --issuer corp --uses 2 --out eab
. ./eab
mkdir -p dehydrated/challenges
cat >dehydrated/config <<END
CA=$directory
BASEDIR=$PWD/dehydrated
WELLKNOWN=$PWD/dehydrated/challenges
CURL_OPTS="--cacert $PWD/root.pem --interface 127.0.0.21 -H X-Forwarded-For:192.0.2.1"
EAB_KID=$ACME_EAB_KID
EAB_HMAC_KEY=$ACME_EAB_HMAC_KEY
END
dehydrated --config dehydrated/config --register --accept-terms
dehydrated --config dehydrated/config --cron --domain db.corp.test
openssl verify -CAfile root.pem -untrusted dehydrated/certs/db.corp.test/{chain,cert}.pem

cat >routes.yml <<'END'
http:
  routers:
    web: {rule: "Host(`www.corp.test`)", service: noop@internal, tls: {certResolver: corp}}
END
cat >traefik.yml <<END
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints: {web: {address: "127.0.0.1:8446"}}
providers: {file: {filename: routes.yml}}
certificatesResolvers:
  corp:
    acme: {caServer: "$directory", storage: acme.json, email: web@example.com, tlsChallenge: {},
      eab: {kid: "$ACME_EAB_KID", hmacEncoded: "$ACME_EAB_HMAC_KEY"}}
END
LEGO_CA_CERTIFICATES=root.pem "$CONDA_TOOLS/bin/traefik" --configFile traefik.yml >traefik.log 2>&1 &
pids+=($!)
retry curl -s --cacert root.pem --resolve www.corp.test:8446:127.0.0.1 https://www.corp.test:8446/

# nginx sends one change to each node, so two of them are relayed to the leader.
chancery principal add robot --role admin
chancery token create robot --out robot.token
for n in 1 2 3; do
	curl -fsS --cacert root.pem --interface 127.0.0.3$n -H "Authorization: Bearer $(<robot.token)" -H 'Chancery-Client-Address: 192.0.2.1:1' \
		--json "{\"name\": \"p$n\", \"roles\": [\"auditor\"]}" https://127.0.0.1:8445/v1/principals
done
journal() { cat "$DEV"/n*/data/audit/*.jsonl; }
for client in 21 31 32 33; do
	journal | grep -F "\"remote\":\"127.0.0.$client:0\""
done
journal | grep -F -e 127.0.0.9: -e 192.0.2.1 && exit 1
true
