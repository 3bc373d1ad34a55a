using Flotilla.Cli.Commands;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Dev;

/// <summary>
/// The ports of a development cluster for Redis clients. Another program may have one, or take it at any moment. So each node tries its
/// ports itself, and says afterwards which ones it has.
/// </summary>
/// <param name="firstPort">Node i gets this port + i, and its cluster port <see cref="ClusterOffset"/> above; null for none.</param>
/// <param name="needed">The other ports of the cluster.</param>
internal sealed class DevRedis(int? firstPort, IReadOnlySet<int> needed)
{
    /// <summary>How far the cluster port is above the other one.</summary>
    public const int ClusterOffset = 100;

    private readonly Dictionary<string, NodeDocument> _known = new(StringComparer.Ordinal);

    /// <summary>The same node with the flags for both ports.</summary>
    public DevProcess Serve(DevProcess node) => PortsOf(node).Where(one => !needed.Contains(one.Port)).ToArray() is [_, ..] ports
        ? node with
        {
            Arguments =
            [
                .. node.Arguments, .. ports.SelectMany(static one => new[] { one.Flag, DevPlan.At(one.Port) }), NodeCommand.RespIfFree.Name,
            ],
        }
        : node;

    /// <summary>Asks running nodes for their ports.</summary>
    public async Task AskAsync(IEnumerable<DevProcess> nodes, FlotillaClientOptions options, CancellationToken cancel)
    {
        foreach (var node in firstPort is null ? [] : nodes)
        {
            using var client = new FlotillaClient(options with { Endpoints = [node.Http] });
            if ((await client.ConfigAsync(cancel)).Document?.Nodes.FirstOrDefault(one => one.Id == node.Name) is { } own)
            {
                _known[node.Name] = own;
            }
        }
    }

    /// <summary>The address of a node that looks like a single Redis; null for none.</summary>
    public HostPort? SingleOf(DevProcess node) => _known.GetValueOrDefault(node.Name)?.Resp is { } text ? HostPort.Parse(text) : null;

    /// <summary>The address of a node that speaks Redis Cluster; null for none.</summary>
    public HostPort? ClusterOf(DevProcess node) =>
        _known.GetValueOrDefault(node.Name)?.RespCluster is { } text ? HostPort.Parse(text) : null;

    /// <summary>The ports that a node was meant to have, and does not have.</summary>
    public IEnumerable<int> MissingOf(DevProcess node) => !_known.ContainsKey(node.Name) ? []
        : PortsOf(node).Select(static one => one.Port).Where(port => port != SingleOf(node)?.Port && port != ClusterOf(node)?.Port);

    private (string Flag, int Port)[] PortsOf(DevProcess node) =>
        firstPort + DevPlan.NumberOf(node) is { } port ? [("--resp", port), ("--resp-cluster", port + ClusterOffset)] : [];
}
