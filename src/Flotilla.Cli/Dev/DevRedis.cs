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
/// <param name="basePort">Node i gets this port + i, and its other ports at fixed offsets above; null for none.</param>
/// <param name="reservedPorts">The other ports of the cluster, which must not be used for Redis.</param>
/// <param name="masterName">The master's name for clients of Redis Sentinel; null for the default.</param>
internal sealed class DevRedis(int? basePort, IReadOnlySet<int> reservedPorts, string? masterName)
{
    /// <summary>The offset of a node's Redis Cluster port from its standalone Redis port.</summary>
    public const int ClusterOffset = 100;

    /// <summary>
    /// The offset of a node's Sentinel port from its standalone Redis port. It avoids 26379, which a local Redis Sentinel would use.
    /// </summary>
    private const int SentinelOffset = 200;

    private const string StandaloneFlag = "--resp";
    private const string SentinelFlag = "--resp-sentinel";

    private readonly Dictionary<string, NodeDocument> _reportedByNode = new(StringComparer.Ordinal);

    /// <summary>Adds the flags for its Redis ports to a node's command line.</summary>
    public DevProcess AddPortFlags(DevProcess node)
    {
        var ports = PortsOf(node).FindAll(entry => !reservedPorts.Contains(entry.Port));
        if (!ports.Exists(static entry => entry.Flag == StandaloneFlag))
        {
            ports.RemoveAll(static entry => entry.Flag == SentinelFlag); // A node refuses a Sentinel port without a standalone port.
        }

        if (ports.Count == 0)
        {
            return node;
        }

        List<string> flags = [.. ports.SelectMany(static entry => new[] { entry.Flag, DevPlan.At(entry.Port) })];
        if (masterName is not null && flags.Contains(SentinelFlag))
        {
            flags.AddRange([NodeCommand.RespSentinelName.Name, masterName]);
        }

        return node with { Arguments = [.. node.Arguments, .. flags, NodeCommand.RespIfFree.Name] };
    }

    /// <summary>Asks running nodes which ports they got. The methods below return what the nodes have reported.</summary>
    public async Task QueryBoundPortsAsync(IEnumerable<DevProcess> nodes, FlotillaClientOptions options, CancellationToken cancel)
    {
        if (basePort is null)
        {
            return;
        }

        foreach (var node in nodes)
        {
            using var client = new FlotillaClient(options with { Endpoints = [node.Http] });
            var config = (await client.ConfigAsync(cancel)).Document;
            if (config?.Nodes.FirstOrDefault(entry => entry.Id == node.Name) is { } reported)
            {
                _reportedByNode[node.Name] = reported;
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
    public IEnumerable<int> SkippedPortsOf(DevProcess node)
    {
        if (!_reportedByNode.ContainsKey(node.Name))
        {
            return [];
        }

        int?[] boundPorts = [SingleOf(node)?.Port, ClusterOf(node)?.Port, SentinelOf(node)?.Port];
        return PortsOf(node).Select(static entry => entry.Port).Where(port => !boundPorts.Contains(port));
    }

    private List<(string Flag, int Port)> PortsOf(DevProcess node)
    {
        if (basePort is null)
        {
            return [];
        }

        var port = basePort.Value + DevPlan.NumberOf(node);
        List<(string Flag, int Port)> ports = [(StandaloneFlag, port), ("--resp-cluster", port + ClusterOffset)];
        if (port + SentinelOffset <= IPEndPoint.MaxPort)
        {
            ports.Add((SentinelFlag, port + SentinelOffset));
        }

        return ports;
    }
}
