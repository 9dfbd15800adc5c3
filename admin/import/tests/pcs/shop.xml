<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.8" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="freeze"/>
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha"/>
      <node id="2" uname="beta"/>
    </nodes>
    <resources>
      <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2" description="The address of the shop">
        <instance_attributes id="vip-instance_attributes">
          <nvpair id="vip-instance_attributes-cidr_netmask" name="cidr_netmask" value="24"/>
          <nvpair id="vip-instance_attributes-ip" name="ip" value="192.0.2.1"/>
        </instance_attributes>
        <meta_attributes id="vip-meta_attributes">
          <nvpair id="vip-meta_attributes-priority" name="priority" value="3"/>
        </meta_attributes>
        <operations>
          <op id="vip-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
          <op id="vip-start-interval-0s" name="start" interval="0s" timeout="20s" on-fail="restart"/>
        </operations>
      </primitive>
      <primitive id="cache" class="ocf" provider="heartbeat" type="anything">
        <instance_attributes id="cache-instance_attributes">
          <nvpair id="cache-instance_attributes-binfile" name="binfile" value="/usr/bin/memcached"/>
          <nvpair id="cache-instance_attributes-cmdline_options" name="cmdline_options" value="-u nobody -o modern,hash_algorithm=murmur3 -l 192.0.2.1 -m 1024 -c 4096"/>
        </instance_attributes>
        <operations>
          <op id="cache-monitor-interval-30s" name="monitor" interval="30s" enabled="false">
            <instance_attributes id="cache-monitor-interval-30s-instance_attributes">
              <nvpair id="cache-monitor-interval-30s-instance_attributes-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="10"/>
            </instance_attributes>
          </op>
        </operations>
      </primitive>
      <group id="site">
        <meta_attributes id="site-meta_attributes">
          <nvpair id="site-meta_attributes-target-role" name="target-role" value="Started"/>
        </meta_attributes>
        <primitive id="files" class="ocf" provider="heartbeat" type="Filesystem">
          <instance_attributes id="files-instance_attributes">
            <nvpair id="files-instance_attributes-device" name="device" value="/dev/shop/files"/>
            <nvpair id="files-instance_attributes-directory" name="directory" value="/srv/shop"/>
          </instance_attributes>
          <operations>
            <op id="files-monitor-interval-20s" name="monitor" interval="20s"/>
          </operations>
        </primitive>
        <primitive id="web" class="systemd" type="nginx">
          <operations>
            <op id="web-monitor-interval-60" name="monitor" interval="60"/>
          </operations>
        </primitive>
      </group>
      <clone id="db-clone">
        <meta_attributes id="db-clone-meta_attributes">
          <nvpair id="db-clone-meta_attributes-notify" name="notify" value="true"/>
          <nvpair id="db-clone-meta_attributes-promotable" name="promotable" value="true"/>
        </meta_attributes>
        <primitive id="db" class="ocf" provider="heartbeat" type="pgsql">
          <operations>
            <op id="db-monitor-interval-10s" name="monitor" interval="10s" role="Promoted"/>
            <op id="db-monitor-interval-11s" name="monitor" interval="11s" role="Unpromoted"/>
          </operations>
        </primitive>
      </clone>
      <clone id="base-clone">
        <group id="base">
          <primitive id="clock" class="systemd" type="chrony"/>
          <primitive id="agent" class="systemd" type="zabbix-agent"/>
        </group>
      </clone>
      <bundle id="proxy">
        <meta_attributes id="proxy-meta_attributes">
          <nvpair id="proxy-meta_attributes-target-role" name="target-role" value="Stopped"/>
        </meta_attributes>
        <podman image="docker.io/library/haproxy:2.9" replicas="2" run-command="/usr/sbin/pacemaker_remoted" options="--log-driver=none --env MODE=shop"/>
        <network ip-range-start="192.0.2.20" control-port="3121" host-interface="eth0" host-netmask="24">
          <port-mapping id="proxy-port-map-80" port="80" internal-port="8080"/>
          <port-mapping id="proxy-port-map-range" range="9000-9010"/>
        </network>
        <storage>
          <storage-mapping id="proxy-storage-map" source-dir="/srv/proxy" target-dir="/etc/proxy" options="ro"/>
          <storage-mapping id="proxy-storage-map-1" source-dir-root="/srv/logs" target-dir="/var/log"/>
        </storage>
        <primitive id="haproxy" class="ocf" provider="heartbeat" type="haproxy"/>
      </bundle>
      <primitive id="fence-alpha" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-alpha-instance_attributes">
          <nvpair id="fence-alpha-instance_attributes-ip" name="ip" value="192.0.2.101"/>
          <nvpair id="fence-alpha-instance_attributes-pcmk_host_map" name="pcmk_host_map" value="alpha.example.org:1;beta.example.org:2;gamma.example.org:3;delta.example.org:4"/>
        </instance_attributes>
        <operations>
          <op id="fence-alpha-monitor-interval-60s" name="monitor" interval="60s"/>
        </operations>
      </primitive>
      <primitive id="fence-disk" class="stonith" type="fence_sbd"/>
    </resources>
    <constraints>
      <rsc_location id="location-vip-alpha-50" rsc="vip" node="alpha" score="50"/>
      <rsc_location id="location-vip-beta--INFINITY" rsc="vip" node="beta" score="-INFINITY" resource-discovery="never"/>
      <rsc_location id="db-home" rsc="db-clone" role="Promoted" node="alpha" score="10"/>
      <rsc_location id="fences" rsc-pattern="^fence-.*" node="beta" score="-5"/>
      <rsc_location id="cache-where" rsc="cache">
        <rule id="cache-where-rule" score="-INFINITY" boolean-op="or">
          <expression id="cache-where-rule-expr" attribute="#uname" operation="eq" value="beta"/>
          <expression id="cache-where-rule-expr-1" attribute="pingd" operation="lt" type="number" value="100"/>
          <expression id="cache-where-rule-expr-2" attribute="pingd" operation="not_defined"/>
          <rule id="cache-where-rule-rule" score="0" boolean-op="and">
            <date_expression id="cache-where-rule-rule-expr" operation="date_spec">
              <date_spec id="cache-where-rule-rule-expr-datespec" hours="9-16" weekdays="1-5"/>
            </date_expression>
            <date_expression id="cache-where-rule-rule-expr-1" operation="in_range" start="2026-01-01" end="2027-01-01"/>
          </rule>
        </rule>
      </rsc_location>
      <rsc_location id="site-where" rsc="site" resource-discovery="exclusive">
        <rule id="site-where-rule" score-attribute="weight" role="Started" boolean-op="and">
          <date_expression id="site-where-rule-expr" operation="in_range" start="2026-01-01">
            <duration id="site-where-rule-expr-duration" months="3"/>
          </date_expression>
          <date_expression id="site-where-rule-expr-1" operation="gt" start="2025-01-01"/>
          <date_expression id="site-where-rule-expr-2" operation="lt" end="2035-01-01"/>
          <expression id="site-where-rule-expr-3" attribute="floor" operation="eq" value="first floor"/>
        </rule>
      </rsc_location>
      <rsc_colocation id="site-with-vip" rsc="site" with-rsc="vip" score="INFINITY"/>
      <rsc_colocation id="cache-without-db" rsc="cache" rsc-role="Started" with-rsc="db-clone" with-rsc-role="Promoted" score="-100"/>
      <rsc_colocation id="together" score="20">
        <resource_set id="together_set" sequential="false">
          <resource_ref id="cache"/>
          <resource_ref id="vip"/>
        </resource_set>
        <resource_set id="together_set-1" role="Promoted">
          <resource_ref id="db-clone"/>
        </resource_set>
      </rsc_colocation>
      <rsc_order id="vip-first" first="vip" then="site"/>
      <rsc_order id="db-first" first="db-clone" first-action="promote" then="site" then-action="start" kind="Optional" symmetrical="false"/>
      <rsc_order id="base-first" first="base-clone" then="cache" require-all="false"/>
      <rsc_order id="in-turn" kind="Serialize">
        <resource_set id="in-turn_set" sequential="false" require-all="false" action="start">
          <resource_ref id="cache"/>
          <resource_ref id="vip"/>
        </resource_set>
        <resource_set id="in-turn_set-1">
          <resource_ref id="site"/>
        </resource_set>
      </rsc_order>
      <rsc_ticket id="ticket-vip" rsc="vip" ticket="north" loss-policy="stop"/>
      <rsc_ticket id="ticket-db" rsc="db-clone" rsc-role="Promoted" ticket="north" loss-policy="demote"/>
      <rsc_ticket id="ticket-both" ticket="south" loss-policy="fence">
        <resource_set id="ticket-both_set">
          <resource_ref id="cache"/>
          <resource_ref id="site"/>
        </resource_set>
      </rsc_ticket>
    </constraints>
    <fencing-topology>
      <fencing-level id="fl-alpha-1" target="alpha" index="1" devices="fence-alpha,fence-disk"/>
      <fencing-level id="fl-alpha-2" target="alpha" index="2" devices="fence-disk"/>
      <fencing-level id="fl-rack-3" target-attribute="rack" target-value="1" index="3" devices="fence-disk"/>
    </fencing-topology>
    <tags>
      <tag id="service">
        <obj_ref id="vip"/>
        <obj_ref id="site"/>
      </tag>
      <tag id="storage">
        <obj_ref id="db-clone"/>
      </tag>
    </tags>
    <alerts>
      <alert id="mail" path="/usr/local/bin/mail.sh" description="Sends mail">
        <instance_attributes id="mail-instance_attributes">
          <nvpair id="mail-instance_attributes-from" name="from" value="the cluster"/>
          <nvpair id="mail-instance_attributes-relay" name="relay" value="mx.example.org"/>
        </instance_attributes>
        <meta_attributes id="mail-meta_attributes">
          <nvpair id="mail-meta_attributes-timeout" name="timeout" value="15s"/>
        </meta_attributes>
        <recipient id="mail-recipient" value="ann@example.org" description="Ann">
          <instance_attributes id="mail-recipient-instance_attributes">
            <nvpair id="mail-recipient-instance_attributes-level" name="level" value="all"/>
          </instance_attributes>
        </recipient>
        <recipient id="mail-recipient-1" value="bob@example.org"/>
      </alert>
      <alert id="log" path="/usr/local/bin/log.sh"/>
    </alerts>
    <rsc_defaults>
      <meta_attributes id="build-resource-defaults">
        <nvpair id="build-resource-defaults-migration-threshold" name="migration-threshold" value="5"/>
        <nvpair id="build-resource-defaults-resource-stickiness" name="resource-stickiness" value="100"/>
      </meta_attributes>
      <meta_attributes id="addresses" score="5">
        <rule id="addresses-rule" boolean-op="and" score="INFINITY">
          <rsc_expression id="addresses-rule-rsc-ocf-heartbeat-IPaddr2" class="ocf" provider="heartbeat" type="IPaddr2"/>
        </rule>
        <nvpair id="addresses-resource-stickiness" name="resource-stickiness" value="0"/>
      </meta_attributes>
    </rsc_defaults>
    <op_defaults>
      <meta_attributes id="monitors">
        <rule id="monitors-rule" boolean-op="and" score="INFINITY">
          <op_expression id="monitors-rule-op-monitor-10s" name="monitor" interval="10s"/>
        </rule>
        <nvpair id="monitors-timeout" name="timeout" value="60s"/>
      </meta_attributes>
    </op_defaults>
  </configuration>
  <status/>
</cib>
