<!--
An example for every rule in admin/base/src/rules.rs. src/verdict_tests/rules.rs merges each into the sound cluster.

  rule   the rule's name
  says   a part of its finding
  write  what a command that adds the example does with that finding: "refuses", "warns" or "is silent"
-->
<examples>
  <cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1"><configuration>
    <crm_config><cluster_property_set id="cib-bootstrap-options"/></crm_config>
    <nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
    <resources>
      <primitive id="pdu1" class="stonith" type="fence_apc">
        <instance_attributes id="pdu1-i"><nvpair id="pdu1-i-ip" name="ip" value="10.1.0.1"/><nvpair id="pdu1-i-pcmk_host_map" name="pcmk_host_map" value="a:1;b:2"/></instance_attributes>
      </primitive>
      <primitive id="pdu2" class="stonith" type="fence_apc">
        <instance_attributes id="pdu2-i"><nvpair id="pdu2-i-ip" name="ip" value="10.2.0.1"/><nvpair id="pdu2-i-pcmk_host_map" name="pcmk_host_map" value="a:1;b:2"/></instance_attributes>
      </primitive>
      <primitive id="web" class="ocf" provider="t" type="any">
        <operations><op id="web-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      <primitive id="db" class="ocf" provider="t" type="any">
        <operations><op id="db-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
    <constraints/>
  </configuration><status/></cib>

  <!-- The store refuses this one. -->
  <example rule="schema" write="is silent" says="does not exist">
    <constraints>
      <rsc_order id="o" first="web" then="gone"/>
    </constraints>
  </example>
  <example rule="scheduler" write="refuses" says="is not a valid resource">
    <constraints>
      <rsc_colocation id="c" rsc="web" with-rsc="pdu1-i" score="1"/>
    </constraints>
  </example>
  <example rule="servers" write="refuses" says="each node needs its own /etc/passwd">
    <resources>
      <primitive id="web"><meta_attributes id="m"><nvpair id="m-f" name="files" value="/etc/passwd"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="invalid-values" write="refuses" says="it must be true or false">
    <resources>
      <primitive id="web"><meta_attributes id="web-m"><nvpair id="web-m-is-managed" name="is-managed" value="flase"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="unsupported" write="refuses" says="rkt is not supported">
    <resources>
      <bundle id="pods"><rkt image="i"/></bundle>
    </resources>
  </example>
  <example rule="ignored-settings" write="warns" says="has no effect">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-cluster-ipc-limit" name="cluster-ipc-limit" value="9"/>
    </cluster_property_set></crm_config>
  </example>
  <example rule="addresses" write="refuses" says="is already the address">
    <resources>
      <primitive id="ip1" class="ocf" provider="systole" type="vip">
        <instance_attributes id="ip1-i"><nvpair id="ip1-i-ip" name="ip" value="198.51.100.9"/></instance_attributes>
        <operations><op id="ip1-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      <primitive id="ip2" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="ip2-i"><nvpair id="ip2-i-ip" name="ip" value="198.51.100.9"/></instance_attributes>
        <operations><op id="ip2-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="meta-attributes" write="refuses" says="did you mean 'target-role'">
    <resources>
      <primitive id="web"><meta_attributes id="web-m"><nvpair id="web-m-target_role" name="target_role" value="Started"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="parameters" write="refuses" says="is not installed">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="absent">
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="parameters" write="refuses" says="is not an integer">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="plain">
        <instance_attributes id="new-i"><nvpair id="new-i-size" name="size" value="many"/></instance_attributes>
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="parameters" write="refuses" says="path is wrong">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="any">
        <instance_attributes id="new-i"><nvpair id="new-i-path" name="path" value="wrong"/></instance_attributes>
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="bundles" write="refuses" says="is not a duration">
    <resources>
      <bundle id="pods">
        <podman image="i"/>
        <instance_attributes id="pods-i"><nvpair id="pods-i-health_interval" name="health_interval" value="soon"/></instance_attributes>
      </bundle>
    </resources>
  </example>
  <example rule="container-names" write="refuses" says="is reserved for an instance">
    <resources>
      <clone id="all">
      <meta_attributes id="all-m"><nvpair id="all-m-globally-unique" name="globally-unique" value="true"/></meta_attributes>
      <primitive id="box" class="ocf" provider="systole" type="container">
        <operations><op id="box-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      </clone>
      <primitive id="box-0" class="ocf" provider="systole" type="container">
        <operations><op id="box-0-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="passed-secrets" write="refuses" says="must be a secret">
    <resources>
      <primitive id="box" class="ocf" provider="systole" type="container">
        <instance_attributes id="box-i"><nvpair id="box-i-registry_credentials" name="registry_credentials" value="me:1"/></instance_attributes>
        <operations><op id="box-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="masked-secrets" write="refuses" says="the placeholder">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="any">
        <instance_attributes id="new-i"><nvpair id="new-i-password" name="password" value="****"/></instance_attributes>
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="monitor-retries" write="refuses" says="monitor-retries=many">
    <resources>
      <primitive id="web"><meta_attributes id="web-m"><nvpair id="web-m-monitor-retries" name="monitor-retries" value="many"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="order-loops" write="refuses" says="form a loop">
    <constraints>
      <rsc_order id="o1" first="web" then="db"/>
      <rsc_order id="o2" first="db" then="web"/>
    </constraints>
  </example>
  <example rule="unknown-nodes" write="refuses" says="node 'c' does not exist">
    <constraints>
      <rsc_location id="l" rsc="web" node="c" score="1"/>
    </constraints>
  </example>
  <example rule="site-names" write="warns" says="count as different sites">
    <nodes>
      <node id="1" uname="a"><instance_attributes id="a-i"><nvpair id="a-site" name="site-name" value="north"/></instance_attributes></node>
      <node id="2" uname="b"><instance_attributes id="b-i"><nvpair id="b-site" name="site-name" value="North"/></instance_attributes></node>
    </nodes>
  </example>
  <example rule="site-names" write="warns" says="'site_name' does not put a into a site">
    <nodes>
      <node id="1" uname="a"><instance_attributes id="a-i"><nvpair id="a-site" name="site_name" value="north"/></instance_attributes></node>
    </nodes>
  </example>
  <example rule="site-names" write="warns" says="counts as another site than 'north'">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-witness-site" name="witness-site" value="nroth"/>
    </cluster_property_set></crm_config>
    <nodes>
      <node id="1" uname="a"><instance_attributes id="a-i"><nvpair id="a-site" name="site-name" value="north"/></instance_attributes></node>
      <node id="2" uname="b"><instance_attributes id="b-i"><nvpair id="b-site" name="site-name" value="south"/></instance_attributes></node>
    </nodes>
  </example>
  <example rule="tags" write="refuses" says="'gone' does not exist">
    <tags><tag id="t"><obj_ref id="web"/><obj_ref id="gone"/></tag></tags>
  </example>
  <example rule="settings" write="refuses" says="is read as 1">
    <resources>
      <primitive id="web"><meta_attributes id="web-m"><nvpair id="web-m-resource-stickiness" name="resource-stickiness" value="1O0"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="settings" write="refuses" says="did you mean 'resource-stickiness'">
    <rsc_defaults><meta_attributes id="d-m"><nvpair id="d-m-resource-stikiness" name="resource-stikiness" value="1"/></meta_attributes></rsc_defaults>
  </example>
  <example rule="quorum-policy" write="refuses" says="acts as freeze">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-no-quorum-policy" name="no-quorum-policy" value="ignore"/><nvpair id="o-fencing-watchdog-timeout" name="fencing-watchdog-timeout" value="10s"/>
    </cluster_property_set></crm_config>
  </example>
  <example rule="conditions" write="refuses" says="is not a date">
    <constraints>
      <rsc_location id="l" rsc="web">
        <rule id="r" score="1"><date_expression id="e" operation="gt" start="tomorrow"/></rule>
      </rsc_location>
    </constraints>
  </example>
  <example rule="clone-options" write="warns" says="is an option of a clone">
    <resources>
      <primitive id="web"><meta_attributes id="web-m"><nvpair id="web-m-clone-max" name="clone-max" value="3"/></meta_attributes></primitive>
    </resources>
  </example>
  <example rule="operations" write="refuses" says="cannot recur">
    <resources>
      <primitive id="web"><operations><op id="s" name="stop" interval="5s"/></operations></primitive>
    </resources>
  </example>
  <example rule="operations" write="warns" says="is not monitored">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="any"/>
    </resources>
  </example>
  <example rule="constraints" write="refuses" says="web is not promotable">
    <constraints>
      <rsc_order id="o" first="web" first-action="promote" then="db"/>
    </constraints>
  </example>
  <example rule="acls" write="refuses" says="grants nothing">
    <acls><acl_role id="r"><acl_permission id="p" kind="read" xpath="//[["/></acl_role></acls>
  </example>
  <example rule="agent-actions" write="refuses" says="does not list the action promote">
    <resources>
      <clone id="both">
      <meta_attributes id="both-m"><nvpair id="both-m-promotable" name="promotable" value="true"/></meta_attributes>
      <primitive id="new" class="ocf" provider="t" type="plain">
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      </clone>
    </resources>
  </example>
  <example rule="start-timeouts" write="warns" says="a start has taken 31 s">
    <status><node_state id="1" uname="a" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="1"><lrm_resources><lrm_resource id="web" class="ocf" provider="t" type="any">
        <lrm_rsc_op id="web_last_0" operation_key="web_start_0" operation="start" interval="0" call-id="1"
          rc-code="0" op-status="0" transition-key="1:1:0:x" exec-time="31000"/>
      </lrm_resource></lrm_resources></lrm>
    </node_state></status>
  </example>
  <example rule="pasted-characters" write="warns" says="ordinary space">
    <resources>
      <primitive id="new" class="ocf" provider="t" type="any">
        <instance_attributes id="new-i"><nvpair id="new-i-path" name="path" value="a&#160;b"/></instance_attributes>
        <operations><op id="new-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="holds" write="warns" says="expiry time">
    <nodes><node id="1"><instance_attributes id="a-i"><nvpair id="a-i-hold-web" name="hold-web" value="soon"/></instance_attributes></node></nodes>
  </example>
  <example rule="agent-dangers" write="warns" says="with sync">
    <resources>
      <primitive id="share" class="ocf" provider="heartbeat" type="exportfs">
        <instance_attributes id="share-i">
          <nvpair id="share-i-unlock_on_stop" name="unlock_on_stop" value="0"/>
          <nvpair id="share-i-options" name="options" value="rw,async"/>
        </instance_attributes>
        <operations><op id="share-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="agent-defaults" write="refuses" says="tgt_bsoflags=direct">
    <resources>
      <primitive id="lun" class="ocf" provider="heartbeat" type="iSCSILogicalUnit">
        <instance_attributes id="lun-i"><nvpair id="lun-i-implementation" name="implementation" value="tgt"/></instance_attributes>
        <operations><op id="lun-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="transient-tpms" write="refuses" says="persistent_state" host="tests/host">
    <resources>
      <primitive id="vm" class="ocf" provider="heartbeat" type="VirtualDomain">
        <instance_attributes id="vm-i"><nvpair id="vm-i-config" name="config" value="/vm.xml"/></instance_attributes>
        <operations><op id="vm-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="export-order" write="warns" says="starts after its address">
    <resources>
      <group id="nfs">
      <primitive id="ip" class="ocf" provider="systole" type="vip">
        <instance_attributes id="ip-i"><nvpair id="ip-i-ip" name="ip" value="198.51.100.9"/></instance_attributes>
        <operations><op id="ip-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      <primitive id="share" class="ocf" provider="heartbeat" type="exportfs">
        <instance_attributes id="share-i"><nvpair id="share-i-unlock_on_stop" name="unlock_on_stop" value="0"/></instance_attributes>
        <operations><op id="share-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      </group>
    </resources>
  </example>
  <example rule="ticket-order" write="warns" says="no mandatory order after booth">
    <resources>
      <primitive id="booth" class="ocf" provider="pacemaker" type="booth-site">
        <operations><op id="booth-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_ticket id="t" ticket="north" rsc="db"/>
    </constraints>
  </example>
  <example rule="started-at-boot" write="warns" says="starts it at boot">
    <resources>
      <primitive id="box" class="ocf" provider="heartbeat" type="docker">
        <instance_attributes id="box-i"><nvpair id="box-i-run_opts" name="run_opts" value="--restart=always"/></instance_attributes>
        <operations><op id="box-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
    </resources>
  </example>
  <example rule="host-files" write="is silent" says="totem.threads" idle-setting="totem.threads has no effect"/>
  <example rule="fencing-disabled" write="warns" says="fencing is disabled">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-stonith-enabled" name="stonith-enabled" value="false"/>
    </cluster_property_set></crm_config>
  </example>
  <example rule="shared-targets" write="refuses" says="have the same BMC">
    <resources>
      <primitive id="bmc" class="stonith" type="fence_ipmilan">
        <instance_attributes id="bmc-i"><nvpair id="bmc-i-ip" name="ip" value="10.3.0.1"/><nvpair id="bmc-i-pcmk_host_list" name="pcmk_host_list" value="a,b"/></instance_attributes>
      </primitive>
    </resources>
  </example>
  <example rule="unfencing" write="warns" says="registers no reservation keys">
    <resources>
      <primitive id="disks" class="stonith" type="fence_scsi">
        <instance_attributes id="disks-i"><nvpair id="disks-i-devices" name="devices" value="/dev/sdx"/></instance_attributes>
      </primitive>
    </resources>
  </example>
  <example rule="unused-fencing" write="warns" says="lists unknown nodes: c">
    <resources>
      <primitive id="more" class="stonith" type="fence_apc">
        <instance_attributes id="more-i"><nvpair id="more-i-ip" name="ip" value="10.3.0.1"/><nvpair id="more-i-pcmk_host_list" name="pcmk_host_list" value="c"/></instance_attributes>
      </primitive>
    </resources>
  </example>
  <example rule="unfenceable" write="warns" says="node c cannot be fenced">
    <nodes><node id="3" uname="c"/></nodes>
  </example>
  <example rule="fencing-circles" write="warns" says="would have to fence itself">
    <resources>
      <primitive id="own" class="stonith" type="fence_apc">
        <instance_attributes id="own-i"><nvpair id="own-i-ip" name="ip" value="192.0.2.1"/><nvpair id="own-i-pcmk_host_list" name="pcmk_host_list" value="a"/></instance_attributes>
      </primitive>
    </resources>
  </example>
  <example rule="lone-hypervisors" write="warns" says="asks only one hypervisor">
    <resources>
      <primitive id="hv" class="stonith" type="fence_virsh">
        <instance_attributes id="hv-i"><nvpair id="hv-i-ip" name="ip" value="198.51.100.7"/><nvpair id="hv-i-missing_as_off" name="missing_as_off" value="1"/><nvpair id="hv-i-pcmk_host_list" name="pcmk_host_list" value="a"/></instance_attributes>
      </primitive>
    </resources>
  </example>
  <example rule="fencing-delays" write="warns" says="may be delayed by 90 s">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-priority-fencing-delay" name="priority-fencing-delay" value="90s"/>
    </cluster_property_set></crm_config>
  </example>
  <example rule="two-nodes" write="warns" says="fencing-race-margin=6s">
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o-fencing-race-margin" name="fencing-race-margin" value="1s"/>
    </cluster_property_set></crm_config>
  </example>
  <example rule="untested-watchdogs" write="is silent" says="has never been tested on b" untested-watchdog="b"/>
  <example rule="single-failures" write="is silent" says="the failure of a single device">
    <resources>
      <primitive id="pdu2"><meta_attributes id="pdu2-m"><nvpair id="pdu2-m-target-role" name="target-role" value="Stopped"/></meta_attributes></primitive>
    </resources>
  </example>
</examples>
