export HOME=$PWD
for name in gwen erin frank; do
	ssh-keygen -q -t ed25519 -N '' -f "$name"
done
mkdir .ssh
cp -p erin .ssh/id_ed25519

admin=(--cert "$CHANCERY_CERT" --cert-key "$CHANCERY_CERT_KEY")
as_admin() { chancery "${admin[@]}" "$@"; }

# become_approver checks that the change is still pending, and continues the page as erin.
become_approver() {
	refused deployer as_admin principal show deployer
	unset CHANCERY_CERT CHANCERY_CERT_KEY
	chancery login --ssh-key erin --out erin.token
	export CHANCERY_TOKEN_FILE=erin.token
	PROPOSAL=$(chancery proposal list -o name)
}

propose_again() {
	refused proposal as_admin principal add releaser --role operator
	PROPOSAL=$(chancery proposal list -o name)
}
