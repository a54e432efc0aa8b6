# Describes the emulated machine of the architecture $arch; sourced by the scripts beside it.
# shellcheck shell=bash disable=SC2034,SC2154

case $arch in
amd64) qemu=qemu-system-x86_64 model=() console=ttyS0 ;;
# This is the processor of Compute Engine's T2A machines. It has no pointer authentication, which is slow to emulate.
arm64) qemu=qemu-system-aarch64 model=(-machine virt -cpu neoverse-n1) console=ttyAMA0 ;;
*) stop "There is no machine for '$arch'; choose amd64 or arm64." ;;
esac

# boot DIR KERNEL-ARGUMENTS QEMU-FLAG...: runs the kernel in DIR until the machine turns itself off.
#
# With -icount, the clock of a working machine counts its instructions, 2 ns for each. A busy host then makes
# the machine slower without making its leases and timeouts expire. That mode has one thread, so a second
# processor would only spin while it waits for the first.
boot() {
	timeout --foreground 2h "$qemu" "${model[@]}" -accel tcg -icount shift=1 -smp 1 -m 3G \
		-nodefaults -nic none -display none -serial stdio -no-reboot -kernel "$1/vmlinuz" -initrd "$1/initrd" \
		-append "console=$console loglevel=1 panic=-1 mitigations=off systemd.show_status=error $2" "${@:3}" </dev/null
}
