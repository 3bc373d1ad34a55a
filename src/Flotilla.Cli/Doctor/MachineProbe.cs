using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Linux;
using Flotilla.Node;
using Flotilla.Server;
using Microsoft.Extensions.Logging;

namespace Flotilla.Cli.Doctor;

/// <summary>Measures this machine. <see cref="MachineChecks"/> judges the result.</summary>
internal sealed class MachineProbe(TimeProvider time, CancellationToken stop)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    public async Task<MachineFacts> MeasureAsync(NodeSettings settings)
    {
        var disk = settings.DataDir is { } path ? await DiskProbe.MeasureAsync(path, time, stop) : null;
        var process = new ProcessView(disk?.Process?.Id ?? Environment.ProcessId);
        var facts = new MachineFacts(settings)
        {
            Disk = disk,
            IsClockSynchronized = ClockState.IsSynchronized(),
            MaxOpenFiles = process.MaxOpenFiles,
            MemoryBytes = process.MemoryBytes,
            Cores = Environment.ProcessorCount,
        };
        if (settings.Options is not { } node)
        {
            return facts;
        }

        (string Flag, HostPort? Address)[] listeners =
        [
            (node.HttpFlag, node.Http), (node.RpcFlag, node.Rpc),
            ("--resp", node.Resp), ("--resp-cluster", node.RespCluster), ("--resp-sentinel", node.RespSentinel),
            ("--resp-replica", node.RespReplica),
        ];
        var ports = Task.WhenAll(
            listeners.Where(static listener => listener.Address is not null)
                .Select(listener => BindAsync(listener.Flag, listener.Address!.Value)));

        // Only the peers of a new node are dialed. The settings of a node with data may name nodes that have left long ago.
        var isNewNode = disk?.Owner is null;
        var peers = Task.WhenAll((isNewNode ? PeersOf(node) : []).Select(DialAsync));
        return facts with
        {
            AddressWarnings = await AddressWarningsAsync(node),
            Ports = await ports,
            Peers = await peers,
            Certificates = CertificatesOf(node.Credentials?.Set),
        };
    }

    private static IEnumerable<HostPort> PeersOf(NodeOptions node) => node.Join is { } contact
        ? [contact]
        : node.InitialCluster.Where(member => member.Node != node.NodeId).Select(static member => HostPort.Parse(member.Rpc));

    private CertificateFacts? CertificatesOf(CertificateSet? set) => set is { Expires: { } end, AuthorityExpires: { } authorityEnd }
        ? new(end - time.GetUtcNow(), authorityEnd - time.GetUtcNow(), set.OwnRefusal())
        : null;

    // Binds without listening, so a node that starts at this moment still gets its port: .NET sets SO_REUSEADDR on both sockets.
    private async Task<PortFacts> BindAsync(string flag, HostPort address)
    {
        try
        {
            if (!IPAddress.TryParse(address.Host, out var host))
            {
                // The lowest address family is IPv4, which is preferred to IPv6.
                var resolved = await ResolveAsync(address.Host, stop);
                host = resolved.MinBy(static one => one.AddressFamily) ?? throw new SocketException((int)SocketError.NoData);
            }

            using var socket = new Socket(host.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(host, address.Port));
            return new PortFacts(flag, address, null);
        }
        catch (SocketException failure)
        {
            return new PortFacts(flag, address, failure);
        }
    }

    private async Task<(HostPort, SocketException?)> DialAsync(HostPort address)
    {
        try
        {
            if (!IPAddress.TryParse(address.Host, out _))
            {
                // Resolve the name first, so that a silent name server is reported as such.
                _ = await ResolveAsync(address.Host, stop);
            }

            using var socket = await Dial.ConnectAsync(address, Timeout, stop, time);
            return (address, null);
        }
        catch (SocketException failure)
        {
            return (address, failure);
        }
    }

    // Linux can't cancel a query to an unresponsive name server, so after the timeout the query is abandoned.
    private async Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancel)
    {
        try
        {
            return await Dns.GetHostAddressesAsync(host, cancel).WaitAsync(Timeout, time, cancel);
        }
        catch (TimeoutException)
        {
            throw new SocketException((int)SocketError.TryAgain, "the name server does not answer");
        }
    }

    private async Task<List<string>> AddressWarningsAsync(NodeOptions node)
    {
        var log = new CollectingLogger();

        // A node that listens on all interfaces advertises the host that --initial-cluster names for it. A joining node has no such entry.
        var ownRpc = node.Enters ? node.Rpc : HostPort.Parse(node.InitialCluster.First(member => member.Node == node.NodeId).Rpc);
        await new AddressCheck(log, ResolveAsync).CheckAsync(node, Advertised(node.Http), Advertised(node.Rpc), stop);
        return log.Lines;

        HostPort Advertised(HostPort listen) => AddressCheck.IsAny(listen.Host) ? listen with { Host = ownRpc.Host } : listen;
    }

    private sealed class CollectingLogger : ILogger
    {
        public List<string> Lines { get; } = [];

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            Lines.Add(formatter(state, exception));
    }
}
