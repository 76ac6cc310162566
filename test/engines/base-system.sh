#!/bin/bash
# Builds the guest's kernel and disk in the current folder, which is the cache. The disk has no file of shoal.
set -euo pipefail

programs() {
  micromamba create -y -q -p "$PWD/programs" --override-channels -c conda-forge \
    nodejs=26 kubernetes-{server,node,client}=1.34 etcd coredns docker-compose=2
}

debian() {
  local packages=systemd-sysv,dbus,kmod,iproute2,iptables,conntrack,procps,curl,busybox-static
  # The private mount namespace keeps debootstrap's mounts away from the host.
  unshare -m debootstrap --variant=minbase --include=$packages,docker.io,containernetworking-plugins bookworm debian
}

# Adds Debian's kernel, with an initial RAM disk that only mounts the real disk.
kernel() {
  mkdir -p kernel/ram/{bin,dev,new}
  cd kernel
  apt-get download "$(apt-cache depends linux-image-amd64 | awk '/Depends/ { print $2 }')"
  dpkg-deb -x linux-image-*.deb .
  local version=$(ls lib/modules)
  rm -r lib/modules/*/kernel/{sound,drivers/{gpu,media,net/{wireless,ethernet}}}
  cp -alf lib/modules ../debian/usr/lib
  mv boot/vmlinuz-* vmlinuz
  chroot ../debian depmod "$version"
  cp ../debian/bin/busybox ram/bin
  echo '#!/bin/busybox sh' >ram/init
  chroot ../debian modprobe -S "$version" -aD virtio_{pci,blk,net} crc32c_generic ext4 9p 9pnet_virtio |
    awk '/^insmod/ && !seen[$2]++ { print $2 }' | while read -r module; do
    cp "../debian$module" ram
    echo "busybox insmod /${module##*/}" >>ram/init
  done
  printf '%s\n' 'busybox mount -t devtmpfs dev /dev' 'busybox mount -t ext4 /dev/vda /new' \
    'exec busybox switch_root /new /sbin/init' >>ram/init
  chmod +x ram/init
  (cd ram && find . | bin/busybox cpio -o -H newc) >initrd
}

# The guest cannot pull images. These files stand in for node:26-slim and for the pause image of Kubernetes.
images() {
  mkdir -p images/pause images/node/{bin,etc,tmp,root,home/node,usr/bin,usr/local/{bin,lib}}
  cp debian/bin/busybox images/pause
  local programs=$PWD/programs
  cd images/node
  cp -a "$programs"/bin/{node,npm,npx} usr/local/bin
  cp -a "$programs/lib/node_modules" usr/local/lib
  for library in $(ldd "$programs/bin/node" | grep -o '/[^ ]*'); do
    if [[ $library == "$programs"/* ]]; then cp -L "$library" usr/local/lib; else cp -L --parents "$library" .; fi
  done
  strip usr/local/lib/lib{node,stdc++}.so*
  cp /bin/dash bin/sh
  cp /usr/bin/env usr/bin
  printf 'root:x:0:0::/root:/bin/sh\nnode:x:1000:1000::/home/node:/bin/sh\n' >etc/passwd
  echo 'hosts: files dns' >etc/nsswitch.conf
  printf 'offline=true\naudit=false\nfund=false\nupdate-notifier=false\n' | tee root/.npmrc >home/node/.npmrc
  chmod 1777 tmp
  chown -R 1000:1000 home/node
}

disk() {
  mkdir disk
  cp -a debian disk/root
  cd disk/root
  mkdir -p share etc/cni/net.d usr/local/lib/docker/cli-plugins
  for image in node pause; do tar -cf $image.tar -C ../../images/$image .; done
  cp -a ../../images/node/usr/local usr
  ln -s /usr/local/bin/node usr/bin/node
  cp -L ../../programs/bin/{kubelet,kube-proxy,coredns} usr/local/bin
  cp -L ../../programs/bin/docker-compose usr/local/lib/docker/cli-plugins
  echo guest >etc/hostname
  echo '127.0.0.1 localhost guest' >etc/hosts
  echo 'nameserver 10.0.2.15' >etc/resolv.conf
  cat >etc/containerd/config.toml <<'END'
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/pause:1"
cni.bin_dir = "/usr/lib/cni"
END

  # Each connection to port 2222 gets a shell. Only the check's own network namespace can reach that port.
  cat >etc/systemd/system/shell.socket <<'END'
[Socket]
ListenStream=2222
Accept=yes
ExecStartPre=/bin/sh -c "ip addr add 10.0.2.15/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.2.2"
END
  printf '[Service]\nExecStart=-/bin/bash\nStandardInput=socket\nEnvironment=HOME=/root\n' >etc/systemd/system/shell@.service
  ln -s ../shell.socket etc/systemd/system/multi-user.target.wants
  rm -r etc/systemd/system/timers.target.wants var/cache/apt/archives

  # Importing images is slow in the guest, so a first boot stores them on the cached disk.
  cat >first-boot <<'END'
#!/bin/bash -e
systemctl start docker
docker import -c 'ENV PATH=/usr/local/bin:/usr/bin:/bin' /node.tar node-base
docker import -c 'ENTRYPOINT ["/busybox", "sleep", "86400"]' /pause.tar registry.example/pause:1
docker save node-base registry.example/pause:1 | ctr -n k8s.io images import -
echo 'images imported' >/dev/ttyS0
END
  chmod +x first-boot
  cd ..
  mke2fs -q -t ext4 -O ^has_journal -d root disk.img 8G
  rm -r root
  timeout --foreground 1h qemu-system-x86_64 -m 2G -cpu Westmere -nic none -display none -serial file:console.log -no-reboot \
    -kernel ../kernel/vmlinuz -initrd ../kernel/initrd -drive file=disk.img,format=raw,if=virtio,cache=unsafe \
    -append 'console=ttyS0 rw quiet panic=1 mitigations=off apparmor=0 cryptomgr.notests systemd.run=/first-boot'
  grep 'images imported' console.log
}

# Each step fills the folder of its name. A step runs again if its code, or that of an earlier step, has changed.
hash=
for step in programs debian kernel images disk; do
  hash=$({ echo "$hash"; declare -f $step; } | sha256sum)
  [[ -e $step.done && $(<$step.done) == "$hash" ]] && continue
  echo "Preparing the base system: $step (see $PWD/$step.log)"
  rm -rf $step $step.done
  ($step) >$step.log 2>&1
  echo "$hash" >$step.done
done
