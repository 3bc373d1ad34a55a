using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Node;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Warns of addresses that other machines can't reach. The process still runs, because this may be intended.</summary>
/// <param name="log">Receives the warnings.</param>
/// <param name="resolve">Resolves a name, as <see cref="Dns.GetHostAddressesAsync(string, CancellationToken)"/> does.</param>
internal sealed class AddressCheck(ILogger log, Func<string, CancellationToken, Task<IPAddress[]>> resolve)
{
    /// <summary>The timeout of a DNS lookup, so that an unresponsive name server does not delay startup.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    /// <summary>True if the address stands for all addresses of a machine.</summary>
    public static bool IsAny(string host) =>
        IPAddress.TryParse(host, out var address) && (address.Equals(IPAddress.Any) || address.Equals(IPAddress.IPv6Any));

    /// <summary>Checks the addresses on which a node listens, and the addresses that it advertises to other nodes.</summary>
    /// <param name="options">The node's flags.</param>
    /// <param name="http">The advertised HTTP address.</param>
    /// <param name="rpc">The advertised RPC address.</param>
    /// <param name="cancellation">Stops the check.</param>
    public async Task CheckAsync(NodeOptions options, HostPort http, HostPort rpc, CancellationToken cancellation)
    {
        var members = options.InitialCluster.Where(member => member.Node != options.NodeId);
        var others = members.Select(static member => HostPort.Parse(member.Rpc)).Concat(options.Single?.Peers ?? []).ToList();
        if (options.Join is { } contact)
        {
            others.Add(contact);
        }

        // A node that listens on all addresses advertises its address from the initial cluster. If that is a host name, it is not checked
        // for loopback here, because each machine may resolve the name differently.
        var listensOnAll = IsAny(options.Rpc.Host);
        var portsShareHost = options.Rpc.Host == options.Http.Host;
        if (!listensOnAll || rpc.IsLoopback)
        {
            var listenFlags = portsShareHost ? $"{options.HttpFlag} and {options.RpcFlag}" : options.RpcFlag;
            var flag = listensOnAll ? $"--initial-cluster {options.NodeId}=HOST:RPC" : listenFlags;
            await CheckAsync(flag, rpc, others, cancellation);
        }

        if (!portsShareHost && !options.Http.IsLoopback)
        {
            await CheckAsync(options.HttpFlag, options.Http, others, cancellation);
        }

        foreach (var advertised in new[] { rpc, http }.DistinctBy(static advertised => advertised.Host, StringComparer.OrdinalIgnoreCase))
        {
            if (IsAny(advertised.Host))
            {
                log.AdvertisedAsAnyAddress(advertised, options.NodeId);
            }
            else if (listensOnAll && await ResolveAsync(advertised.Host, cancellation) is [])
            {
                log.AdvertisedAsUnknownName(advertised, advertised.Host, options.NodeId);
            }
        }
    }

    /// <summary>Warns if an address is meant for other machines but only this machine reaches it.</summary>
    /// <param name="flag">The flag that sets the address.</param>
    /// <param name="address">The address.</param>
    /// <param name="others">The addresses of the cluster's other processes.</param>
    /// <param name="cancellation">Stops the check.</param>
    public async Task CheckAsync(string flag, HostPort address, IReadOnlyList<HostPort> others, CancellationToken cancellation)
    {
        // If no other process is known, a literal loopback address is taken as intended, whereas a host name is meant for other machines.
        if (address.IsLoopback && others.Count == 0)
        {
            return;
        }

        if (await LoopbackOfAsync(address.Host, cancellation) is not { } loopback)
        {
            return;
        }

        // Only this machine reaches the address. That matters unless all other known processes run on this machine too.
        var isNeededElsewhere = others.Count == 0;
        foreach (var other in others.Where(other => !string.Equals(other.Host, address.Host, StringComparison.OrdinalIgnoreCase)))
        {
            isNeededElsewhere = isNeededElsewhere || await LoopbackOfAsync(other.Host, cancellation) is null;
        }

        if (isNeededElsewhere)
        {
            var (meaning, remedy) = address.IsLoopback ? ("", "")
                : ($", which is {loopback} here", $", or remove {address.Host} from the line for {loopback} in /etc/hosts");
            log.OnlyReachedFromHere(address, meaning, flag, remedy);
        }
    }

    /// <summary>A loopback address of the host, if it has only such addresses.</summary>
    private async Task<IPAddress?> LoopbackOfAsync(string host, CancellationToken cancellation)
    {
        var addresses = await ResolveAsync(host, cancellation);
        return addresses.Length > 0 && addresses.All(IPAddress.IsLoopback) ? addresses[0] : null;
    }

    /// <summary>The addresses of a host; none if it has none or the name server does not answer in time.</summary>
    private async Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancellation)
    {
        using var limit = new TimeLimit(Timeout, Machine.Current, cancellation);
        try
        {
            return IPAddress.TryParse(host, out var literal) ? [literal] : await resolve(host, limit.Token);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException && !cancellation.IsCancellationRequested)
        {
            return [];
        }
    }
}
