using System.Net;
using Flotilla.Cli.Commands;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Dev;

/// <summary>
/// The Redis ports of a development cluster. Another program may be using one, or take it at any moment. So each node tries to bind its
/// ports itself, and reports afterwards which ones it got.
/// </summary>
/// <param name="firstPort">Node i gets this port + i, and its other ports at fixed offsets above; null for none.</param>
/// <param name="reservedPorts">The other ports of the cluster, which must not be used for Redis.</param>
/// <param name="masterName">The master's name for clients of Redis Sentinel; null for the default.</param>
internal sealed class DevRedis(int? firstPort, IReadOnlySet<int> reservedPorts, string? masterName)
{
    /// <summary>The offset of a node's Redis Cluster port from its standalone Redis port.</summary>
    public const int ClusterOffset = 100;

    /// <summary>
    /// The offset of a node's Sentinel port from its standalone Redis port. It avoids 26379, which a local Redis Sentinel would use.
    /// </summary>
    private const int SentinelOffset = 200;

    private const string SingleFlag = "--resp";
    private const string SentinelFlag = "--resp-sentinel";

    private readonly Dictionary<string, NodeDocument> _reportedByNode = new(StringComparer.Ordinal);

    /// <summary>Adds the flags for its Redis ports to a node's command line.</summary>
    public DevProcess Serve(DevProcess node)
    {
        var ports = PortsOf(node).FindAll(one => !reservedPorts.Contains(one.Port));
        if (!ports.Exists(static one => one.Flag == SingleFlag))
        {
            ports.RemoveAll(static one => one.Flag == SentinelFlag); // A node refuses a Sentinel port without a standalone port.
        }

        if (ports.Count == 0)
        {
            return node;
        }

        List<string> flags = [.. ports.SelectMany(static one => new[] { one.Flag, DevPlan.At(one.Port) })];
        if (masterName is not null && flags.Contains(SentinelFlag))
        {
            flags.AddRange([NodeCommand.RespSentinelName.Name, masterName]);
        }

        return node with { Arguments = [.. node.Arguments, .. flags, NodeCommand.RespIfFree.Name] };
    }

    /// <summary>Asks running nodes for their ports.</summary>
    public async Task RequestAsync(IEnumerable<DevProcess> nodes, FlotillaClientOptions options, CancellationToken cancel)
    {
        foreach (var node in firstPort is null ? [] : nodes)
        {
            using var client = new FlotillaClient(options with { Endpoints = [node.Http] });
            if ((await client.ConfigAsync(cancel)).Document?.Nodes.FirstOrDefault(one => one.Id == node.Name) is { } own)
            {
                _reportedByNode[node.Name] = own;
            }
        }
    }

    /// <summary>The address at which a node acts as a standalone Redis; null for none.</summary>
    public HostPort? SingleOf(DevProcess node) =>
        _reportedByNode.GetValueOrDefault(node.Name)?.Resp is { } text ? HostPort.Parse(text) : null;

    /// <summary>The address of a node that speaks Redis Cluster; null for none.</summary>
    public HostPort? ClusterOf(DevProcess node) =>
        _reportedByNode.GetValueOrDefault(node.Name)?.RespCluster is { } text ? HostPort.Parse(text) : null;

    /// <summary>The address of a node that answers as Redis Sentinel; null for none.</summary>
    public HostPort? SentinelOf(DevProcess node) =>
        _reportedByNode.GetValueOrDefault(node.Name)?.RespSentinel is { } text ? HostPort.Parse(text) : null;

    /// <summary>The ports that a node was assigned, but did not get.</summary>
    public IEnumerable<int> MissingOf(DevProcess node) => !_reportedByNode.ContainsKey(node.Name) ? []
        : PortsOf(node).Select(static one => one.Port)
            .Where(port => port != SingleOf(node)?.Port && port != ClusterOf(node)?.Port && port != SentinelOf(node)?.Port);

    private List<(string Flag, int Port)> PortsOf(DevProcess node)
    {
        if (firstPort is null)
        {
            return [];
        }

        var port = firstPort.Value + DevPlan.NumberOf(node);
        List<(string Flag, int Port)> ports = [(SingleFlag, port), ("--resp-cluster", port + ClusterOffset)];
        if (port + SentinelOffset <= IPEndPoint.MaxPort)
        {
            ports.Add((SentinelFlag, port + SentinelOffset));
        }

        return ports;
    }
}
