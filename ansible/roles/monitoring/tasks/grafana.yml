---
- name: Look for Grafana
  ansible.builtin.stat:
    path: "{{ monitoring_grafana_dir }}/provisioning"
  register: _monitoring_provisioning

- name: Report that Grafana is missing
  ansible.builtin.debug:
    msg: No dashboards are installed, because {{ monitoring_grafana_dir }}/provisioning is missing.
  when: not _monitoring_provisioning.stat.exists

- name: Provision Grafana
  when: _monitoring_provisioning.stat.exists
  block:
    # Grafana rereads these by itself.
    - name: Copy the dashboards
      ansible.builtin.copy:
        src: "{{ _monitoring_source }}/grafana/dashboards/"
        dest: "{{ _monitoring_dashboards_dir }}/"
        mode: "0644"
        directory_mode: "0755"

    - name: Write the provisioning files
      ansible.builtin.copy:
        content: >-
          {{ lookup('file', _monitoring_template, rstrip=false)
             | replace('/etc/grafana/dashboards/orlop', _monitoring_dashboards_dir)
             | replace('http://localhost:9090', monitoring_prometheus_url) }}
        dest: "{{ monitoring_grafana_dir }}/provisioning/{{ item }}/orlop.yml"
        mode: "0644"
      vars:
        _monitoring_template: "{{ _monitoring_source }}/grafana/provisioning/{{ item }}/orlop.yml"
      loop: [dashboards, datasources]
      notify: Restart Grafana
