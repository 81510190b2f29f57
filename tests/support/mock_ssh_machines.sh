#!/usr/bin/env bash
# Run a command in a private network with the three machines of cluster.yaml.
#
#   mock_ssh_machines.sh DIR COMMAND...
#
# Machine N has the address 192.0.2.N, an SSH server and the home directory DIR/N. The command has the
# home directory DIR/0. Every home is mounted at /mnt and belongs to the user `ubuntu`. Each machine
# has its own processes, because `ray stop` kills every Ray process that it can see. The network has
# no route to the outside, and the machines end with the command. The script needs root.
set -euo pipefail
if [ $$ != 1 ]; then
    exec unshare --net --mount --pid --fork --mount-proc --kill-child bash "$0" "$@"
fi
folder=$1 router=192.0.2.254
shift

printf '%s\n' ubuntu:x:0:0::/mnt:/bin/bash sshd:x:100:65534::/run/sshd:/bin/false > "$folder/passwd"
mount --bind "$folder/passwd" /etc/passwd
mount -t tmpfs tmpfs /run
mkdir -p /run/sshd /tmp/ray
ip link set lo up
echo 1 > /proc/sys/net/ipv4/ip_forward

for n in 1 2 3; do
    ip netns add "machine$n"
    ip link add "link$n" type veth peer name eth0 netns "machine$n"
    ip address add "$router/32" dev "link$n"
    ip link set "link$n" up
    ip route add "192.0.2.$n" dev "link$n"
    ip -n "machine$n" -batch - <<< "link set lo up
        link set eth0 up
        address add 192.0.2.$n/32 dev eth0
        route add default via $router dev eth0 onlink"
    ip netns exec "machine$n" unshare --mount --pid --fork --mount-proc bash -ec '
        mount --bind "$1" /mnt
        mount -t tmpfs tmpfs /tmp/ray
        "$2" -D -f /dev/null -h /mnt/.ssh/capray_cluster -E /mnt/sshd.log -o StrictModes=no &
        wait' bash "$folder/$n" "$(PATH=$PATH:/usr/sbin command -v sshd)" &
done

mount --bind "$folder/0" /mnt
mount -t tmpfs tmpfs /tmp/ray
HOME=/mnt USER=ubuntu "$@"
