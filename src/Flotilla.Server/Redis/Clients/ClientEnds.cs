using System.Net;

namespace Flotilla.Server.Redis.Clients;

/// <summary>The two ends of a client's connection.</summary>
/// <param name="Id">The connection's number in this process. Clients see <c>RedisClient.Id</c> instead.</param>
/// <param name="From">The client's address.</param>
/// <param name="To">The address that the client connected to.</param>
/// <param name="IsCluster">True if the client connected to the cluster port.</param>
/// <param name="IsReplica">True if the client connected to the port that reports the role of a replica.</param>
internal sealed record ClientEnds(long Id, IPEndPoint From, IPEndPoint To, bool IsCluster, bool IsReplica);
