using Flotilla.Raft.Identity;

namespace Flotilla.Node.Network;

/// <summary>
/// Finds out whether the RPC port of a node accepts connections, while this process has no open connection (stream) to that node. It
/// reports the result as the node's <see cref="Presence"/>. Thread-safe.
/// </summary>
internal sealed class PortProbe(TransportContext context)
{
    /// <summary>Opens a connection to an address, and closes it again.</summary>
    public Task<Presence> ConnectAsync(string address) => context.Options.IsPartitioned()
        ? Task.FromResult(Presence.Absent)
        : TcpProbe.ProbeAsync(address, context.Options.ProbeTimeout);

    /// <summary>Reports whether a node's port accepts connections, for the replicas that wait for its answer.</summary>
    public async Task ProbeAsync(PeerLink link)
    {
        var found = await Task.WhenAll(AddressesOf(link).Select(ConnectAsync));
        if (found.Contains(Presence.Present))
        {
            link.Report(Presence.Present, context.Events);
            return;
        }

        // The node is absent only if it is absent at every address.
        var isUncertain = found.Length == 0 || found.Contains(Presence.Doubtful);
        link.Report(isUncertain ? Presence.Doubtful : Presence.Absent, context.Events);
    }

    /// <summary>
    /// Probes the missing nodes again after a stream has opened: a local replica may soon find a majority, and those nodes may have started
    /// or become reachable too.
    /// </summary>
    public void ProbeMissingNodes()
    {
        foreach (var link in context.Links.All.Where(static link => link.IsDialled))
        {
            if (link.BeginProbe(context.Events))
            {
                context.Own(ProbeAsync(link));
            }
        }
    }

    /// <summary>
    /// Reports what a failed attempt to connect has shown; null for nothing. If the node has several possible addresses, only
    /// <c>Present</c> is reported, because a failure at one address says nothing about the others.
    /// </summary>
    public void Report(PeerLink link, Presence? presence)
    {
        if (presence is { } found && (found == Presence.Present || AddressesOf(link).Length <= 1))
        {
            link.Report(found, context.Events);
        }
    }

    /// <summary>
    /// Detects that a peer's process is gone, so that its shards can elect a new leader at once. The kernel closes the sockets of a
    /// dying process one after the other, and the listener may close last. So this makes a few probes in quick succession.
    /// </summary>
    public async Task DetectExitAsync(PeerLink link)
    {
        try
        {
            for (var pauseMs = 1; pauseMs <= 64; pauseMs *= 4)
            {
                if (link.Session is not null)
                {
                    return;
                }

                if (await TcpProbe.IsRefusedAsync(link.Address, context.Stopping))
                {
                    context.Log.PeerGone(link.Peer);
                    context.Events.OnGone(link.Peer);
                    Report(link, Presence.Absent);
                    return;
                }

                await Machine.Current.Delay(pauseMs, context.Stopping);
            }
        }
        catch (OperationCanceledException)
        {
            // The transport is stopping, so the result is not needed.
        }
    }

    /// <summary>Where a node may be: at the address that it last announced, or at one from this start's flags.</summary>
    private string[] AddressesOf(PeerLink link) =>
    [
        .. context.Options.Contacts.Where(contact => contact.Node == link.Peer).Select(static contact => contact.Address)
            .Append(link.Address).OfType<string>().Distinct(StringComparer.Ordinal)
    ];
}
