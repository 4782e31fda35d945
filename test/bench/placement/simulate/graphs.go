package simulate

// A call is how often one service calls another for the average request.
type call struct {
	from, to string
	times    float64
}

// callGraphs returns three demo applications. Clients call the first service, and every other one is called before it calls. The edges
// are from the applications' sources. The counts are estimates for the request mix of their load generators.
func callGraphs() [][]call {
	onlineBoutique := []call{
		{"frontend", "productcatalog", 4.9}, {"frontend", "currency", 2.9}, {"frontend", "cart", 1}, {"frontend", "recommendation", 0.8},
		{"frontend", "ad", 0.6}, {"frontend", "shipping", 0.2}, {"frontend", "checkout", 0.04}, {"recommendation", "productcatalog", 0.8},
		{"cart", "redis", 1.2}, {"checkout", "cart", 0.08}, {"checkout", "productcatalog", 0.08}, {"checkout", "currency", 0.12},
		{"checkout", "shipping", 0.08}, {"checkout", "payment", 0.04}, {"checkout", "email", 0.04},
	}
	sockShop := []call{
		{"front-end", "catalogue", 0.4}, {"front-end", "carts", 0.4}, {"front-end", "user", 0.8}, {"front-end", "orders", 0.2},
		{"front-end", "session-db", 1}, {"orders", "user", 0.6}, {"orders", "carts", 0.2}, {"orders", "payment", 0.2},
		{"orders", "shipping", 0.2}, {"orders", "orders-db", 0.2}, {"catalogue", "catalogue-db", 0.4}, {"carts", "carts-db", 0.6},
		{"user", "user-db", 1.4}, {"shipping", "rabbitmq", 0.2}, {"rabbitmq", "queue-master", 0.2},
	}
	socialNetwork := []call{ // of DeathStarBench, without the services that its mixed workload leaves idle
		{"nginx", "home-timeline", 0.6}, {"nginx", "user-timeline", 0.3}, {"nginx", "compose", 0.1}, {"home-timeline", "posts", 0.6},
		{"user-timeline", "posts", 0.3}, {"compose", "text", 0.1}, {"compose", "user", 0.1}, {"compose", "media", 0.1},
		{"compose", "unique-id", 0.1}, {"compose", "posts", 0.1}, {"compose", "user-timeline", 0.1}, {"compose", "home-timeline", 0.1},
		{"text", "urls", 0.1}, {"text", "mentions", 0.1}, {"home-timeline", "graph", 0.1}, {"home-timeline", "home-redis", 0.7},
		{"user-timeline", "timeline-redis", 0.4}, {"user-timeline", "timeline-db", 0.1}, {"posts", "posts-cache", 0.9},
		{"posts", "posts-db", 0.2}, {"graph", "graph-redis", 0.1}, {"graph", "graph-db", 0.01}, {"mentions", "user-cache", 0.1},
		{"mentions", "user-db", 0.01}, {"urls", "urls-db", 0.1},
	}
	return [][]call{onlineBoutique, sockShop, socialNetwork}
}
