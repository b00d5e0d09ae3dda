<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="no-fencing" name="stonith-enabled" value="false"/>
        <nvpair id="early-election" name="dc-deadtime" value="5s"/>
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources>
      <primitive id="resource" class="ocf" provider="test" type="agent">
        <meta_attributes id="meta">
          <nvpair id="stays" name="resource-stickiness" value="100"/>
        </meta_attributes>
        <operations>
          <op id="monitor" name="monitor" interval="2s" timeout="120s"/>
        </operations>
      </primitive>
    </resources>
    <constraints/>
  </configuration>
  <status/>
</cib>
