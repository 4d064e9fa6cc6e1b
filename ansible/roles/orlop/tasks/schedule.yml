---
- name: Schedule backups on one host
  when: _orlop_takes_backups
  block:
    - name: Check orlop_backup_schedule
      ansible.builtin.command:
        argv: [systemd-analyze, calendar, --, "{{ orlop_backup_schedule }}"]
      changed_when: false
      check_mode: false

    - name: Create the directory for the backups
      ansible.builtin.file:
        path: "{{ orlop_backup_dir }}"
        state: directory
        owner: orlop
        group: orlop
        mode: "0700"

    - name: Install the backup script
      ansible.builtin.template:
        src: orlop-backup.sh.j2
        dest: /usr/local/bin/orlop-backup
        mode: "0755"

    - name: Install the backup units
      ansible.builtin.template:
        src: "{{ item }}.j2"
        dest: /etc/systemd/system/{{ item }}
        mode: "0644"
      loop: [orlop-backup.service, orlop-backup.timer]

    # The reload also makes a running timer follow a new schedule.
    - name: Start the timer
      ansible.builtin.systemd_service:
        name: orlop-backup.timer
        state: started
        enabled: true
        daemon_reload: true
      when: not ansible_check_mode

- name: Take no backups on the other hosts
  when: not _orlop_takes_backups
  block:
    - name: Look for a timer
      ansible.builtin.stat:
        path: /etc/systemd/system/orlop-backup.timer
      register: _orlop_timer

    - name: Stop the timer
      ansible.builtin.systemd_service:
        name: orlop-backup.timer
        state: stopped
        enabled: false
      when: _orlop_timer.stat.exists

    # The backups stay. The timer goes last, so that an interrupted run is finished by the next.
    - name: Remove the backup script and units
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop:
        - /usr/local/bin/orlop-backup
        - /etc/systemd/system/orlop-backup.service
        - /etc/systemd/system/orlop-backup.timer
      when: _orlop_timer.stat.exists
