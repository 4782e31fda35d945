package schema

import "github.com/drover-mesh/drover/state"

func networkRules() rules {
	return rules{
		"ServiceSpec": {
			honour("type selector ports clusterIP clusterIPs loadBalancerIP allocateLoadBalancerNodePorts externalName ipFamilies " +
				"publishNotReadyAddresses sessionAffinity internalTrafficPolicy trafficDistribution"),
			ignore("externalTrafficPolicy", "an unknown policy counts as Cluster, so pods see a node's address").unless("Cluster", "Local").from(state.LevelWorkloads),
			honour("sessionAffinityConfig").from(state.LevelWorkloads),
			ignore("healthCheckNodePort", "nothing answers on that port, so let an outside load balancer check the node port"),
			ignore("loadBalancerClass", "the Service gets an address from the mesh's pool whatever its class, and admits all who reach that"),
			refuse("ipFamilyPolicy", "Services have only IPv4 addresses").unless("SingleStack", "PreferDualStack"),
			refuse("externalIPs", "use type LoadBalancer with loadBalancerIP"),
			refuse("loadBalancerSourceRanges", "use a NetworkPolicy with an ipBlock"),
		},
		"ServicePort":              {honour("name protocol port targetPort nodePort"), ignore("appProtocol", noCluster)},
		"SessionAffinityConfig":    {honour("clientIP")},
		"ClientIPConfig":           {honour("timeoutSeconds")},
		"NetworkPolicy":            {honour("apiVersion kind metadata spec")},
		"NetworkPolicySpec":        {honour("podSelector policyTypes ingress egress")},
		"NetworkPolicyIngressRule": {honour("from ports")},
		"NetworkPolicyEgressRule":  {honour("to ports")},
		"NetworkPolicyPeer":        {honour("podSelector namespaceSelector ipBlock")},
		"NetworkPolicyPort":        {honour("protocol port endPort")},
		"IPBlock":                  {honour("cidr except")},
	}
}
