#cloud-config
# The files on the data volume outlive the instance, so their owner needs the same id on
# every image. bootcmd runs before sshd starts, so before Ansible could create the user.
bootcmd:
  - id orlop || useradd --uid 10001 -U -M -d /nonexistent -s /usr/sbin/nologin orlop
