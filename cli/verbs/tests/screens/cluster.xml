<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="name" name="cluster-name" value="shop"/>
        <nvpair id="no-fencing" name="stonith-enabled" value="false"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="alpha"/>
      <node id="2" uname="beta"/>
      <node id="3" uname="gamma"/>
    </nodes>
    <resources>
      <primitive id="vip" class="ocf" provider="lab" type="address">
        <operations><op id="vip-monitor" name="monitor" interval="10s"/></operations>
      </primitive>
      <group id="web">
        <primitive id="disk" class="ocf" provider="lab" type="disk">
          <operations><op id="disk-monitor" name="monitor" interval="10s"/></operations>
        </primitive>
        <primitive id="site" class="ocf" provider="lab" type="server">
          <operations><op id="site-monitor" name="monitor" interval="10s"/></operations>
        </primitive>
      </group>
      <clone id="ping-clone">
        <primitive id="ping" class="ocf" provider="lab" type="ping">
          <operations><op id="ping-monitor" name="monitor" interval="10s"/></operations>
        </primitive>
      </clone>
      <primitive id="batch" class="ocf" provider="lab" type="job">
        <meta_attributes id="batch-meta">
          <nvpair id="batch-role" name="target-role" value="Stopped"/>
        </meta_attributes>
      </primitive>
    </resources>
    <constraints/>
  </configuration>
  <status>
    <node_state id="1" uname="alpha" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="1">
        <lrm_resources>
          <lrm_resource id="vip" class="ocf" provider="lab" type="address">
            <lrm_rsc_op id="vip_last_0" operation_key="vip_start_0" operation="start" interval="0" call-id="3" rc-code="0" op-status="0" transition-key="3:1:0:a"/>
          </lrm_resource>
          <lrm_resource id="ping" class="ocf" provider="lab" type="ping">
            <lrm_rsc_op id="ping_last_0" operation_key="ping_start_0" operation="start" interval="0" call-id="4" rc-code="0" op-status="0" transition-key="4:1:0:a"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
    <node_state id="2" uname="beta" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="2">
        <lrm_resources>
          <lrm_resource id="vip" class="ocf" provider="lab" type="address">
            <lrm_rsc_op id="vip_last_failure_0" operation_key="vip_start_0" operation="start" interval="0" call-id="3" rc-code="1" op-status="4" transition-key="3:1:0:a" exit-reason="the address is in use by another host"/>
            <lrm_rsc_op id="vip_last_0" operation_key="vip_stop_0" operation="stop" interval="0" call-id="4" rc-code="0" op-status="0" transition-key="4:1:0:a"/>
          </lrm_resource>
          <lrm_resource id="disk" class="ocf" provider="lab" type="disk">
            <lrm_rsc_op id="disk_last_0" operation_key="disk_start_0" operation="start" interval="0" call-id="5" rc-code="0" op-status="0" transition-key="5:1:0:a"/>
          </lrm_resource>
          <lrm_resource id="site" class="ocf" provider="lab" type="server">
            <lrm_rsc_op id="site_last_0" operation_key="site_start_0" operation="start" interval="0" call-id="6" rc-code="0" op-status="0" transition-key="6:1:0:a"/>
          </lrm_resource>
          <lrm_resource id="ping" class="ocf" provider="lab" type="ping">
            <lrm_rsc_op id="ping_last_0" operation_key="ping_start_0" operation="start" interval="0" call-id="7" rc-code="0" op-status="0" transition-key="7:1:0:a"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
    <node_state id="3" uname="gamma" in_ccm="false" crmd="offline" join="down" expected="down"/>
  </status>
</cib>
