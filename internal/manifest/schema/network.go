package schema

func networkRules() rules {
	return rules{
		"ServiceSpec": {
			honour("type selector ports clusterIP clusterIPs loadBalancerIP allocateLoadBalancerNodePorts externalName ipFamilies " +
				"publishNotReadyAddresses sessionAffinity internalTrafficPolicy trafficDistribution"),
			ignore("externalTrafficPolicy healthCheckNodePort", "every node forwards to all pods, which see the node's address").unless("Cluster"),
			ignore("sessionAffinityConfig", "a client keeps its pod until the Service's endpoints change"),
			ignore("loadBalancerClass", noCluster),
			refuse("ipFamilyPolicy", "Services have only IPv4 addresses").unless("SingleStack", "PreferDualStack"),
			refuse("externalIPs", "use type LoadBalancer with loadBalancerIP"),
			refuse("loadBalancerSourceRanges", "use a NetworkPolicy with an ipBlock"),
		},
		"ServicePort":              {honour("name protocol port targetPort nodePort"), ignore("appProtocol", noCluster)},
		"NetworkPolicy":            {honour("apiVersion kind metadata spec")},
		"NetworkPolicySpec":        {honour("podSelector policyTypes ingress egress")},
		"NetworkPolicyIngressRule": {honour("from ports")},
		"NetworkPolicyEgressRule":  {honour("to ports")},
		"NetworkPolicyPeer":        {honour("podSelector namespaceSelector ipBlock")},
		"NetworkPolicyPort":        {honour("protocol port endPort")},
		"IPBlock":                  {honour("cidr except")},
	}
}
