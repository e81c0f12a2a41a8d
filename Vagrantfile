# -*- mode: ruby -*-
# vi: set ft=ruby :
#
# A three-node cluster on Debian 12 machines, n1 to n3, each with systemd and a SoftHSM token.
#
#   make build package    build the binary and the Debian package
#   vagrant up            start the machines, and save the CLI context "vagrant"
#   bin/chancery status
#   vagrant destroy -f
#
# The first two addresses of the network are left to the host.

require "shellwords"

NODES = {
  "n1" => "192.168.56.11",
  "n2" => "192.168.56.12",
  "n3" => "192.168.56.13",
}.freeze

# Vagrant never copies .vagrant to a machine, so the admin's key stays on the host.
ADMIN_DIR = File.expand_path(".vagrant/chancery", __dir__)
CHANCERY = File.expand_path("bin/chancery", __dir__)
BOOTSTRAP = [CHANCERY, "cluster", "bootstrap", "vagrant", "--dir", ADMIN_DIR, "--peers", NODES.values.join(",")].freeze

# The triggers below need the machines to start in order.
ENV["VAGRANT_NO_PARALLEL"] = "yes"

Vagrant.configure("2") do |config|
  config.vm.box = "debian/bookworm64"
  config.vm.synced_folder ".", "/vagrant", type: "rsync", rsync__exclude: [".git/", ".dev/", "bin/"]
  config.vm.synced_folder File.join(ADMIN_DIR, "node"), "/srv/chancery-node", type: "rsync", create: true
  config.vm.provision "shell", inline: "/vagrant/scripts/provision --bootstrap /srv/chancery-node"
  config.trigger.before :up, name: "Create the cluster's files", run: { inline: (BOOTSTRAP + ["--no-wait"]).shelljoin }

  NODES.each do |name, address|
    config.vm.define name do |node|
      node.vm.hostname = name
      node.vm.network "private_network", ip: address
      ["virtualbox", "libvirt"].each do |provider|
        node.vm.provider provider do |machine|
          machine.memory = 1024
          machine.cpus = 1
        end
      end
      next unless name == NODES.keys.last

      node.trigger.after :up, name: "Wait for the cluster", run: { inline: (BOOTSTRAP + ["--timeout", "5m"]).shelljoin }
      node.trigger.after :up, name: "Require signed changes",
                              run: { inline: [CHANCERY, "--context", "vagrant", "cluster", "set", "signed_changes=required"].shelljoin }
    end
  end
end
