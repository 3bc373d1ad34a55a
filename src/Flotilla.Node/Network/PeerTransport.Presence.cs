using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <content>Finds out whether a node's process is running. A decision that may lose data must not mistake a slow process for a dead one, so
/// this code probes the node's port instead of relying on <see cref="IsAlive"/>.</content>
internal sealed partial class PeerTransport
{
    private const int DoubtfulAttempts = 3;

    /// <summary>
    /// Whether a process of a node runs and could answer, although it may be starting, overloaded or frozen. False if its machine refuses
    /// the connection or is silent, or if another process answers there.
    /// </summary>
    public async Task<bool> MayRunAsync(NodeId node) =>
        LinkOf(node) is { } link
        && (link.Session is not null
            || (link.Address is { } address && await MayRunAtAsync(node, address, hello => hello.Node == node))
            || link.Session is not null);

    private async Task<bool> MayRunAtAsync(NodeId node, string address, Func<Hello, bool> isExpected)
    {
        if (Links.Any(other => other.Peer != node && other.Session?.Remote.Rpc == address)
            || await KnockAsync(address) != Presence.Present)
        {
            return false;
        }

        var requesting = RequestAsync();
        Own(requesting);
        await ((Task)requesting).Within(_options.ResponseTimeout).Quietly();
        return !requesting.IsCompleted || await requesting;

        // A proxy without a process behind it closes every connection. A process that wakes up may close one.
        async Task<bool> RequestAsync()
        {
            for (var left = DoubtfulAttempts; ;)
            {
                try
                {
                    var session = await ShakeHandsAsync(address, await _started.Task);
                    if (isExpected(session.Remote))
                    {
                        Welcome(session, address);
                        return true;
                    }

                    await DropAsync(session);
                    return false;
                }
                catch (Exception e)
                {
                    var presence = DialFailures.PresenceAfter(e);
                    if (presence != Presence.Doubtful || --left == 0 || !await PauseAsync(_options.MinBackoffMs))
                    {
                        return presence is Presence.Present or null;
                    }
                }
            }
        }
    }

    private Task<Presence> KnockAsync(string address) => _options.IsPartitioned()
        ? Task.FromResult(Presence.Absent)
        : TcpProbe.CallAsync(address, _options.CallTimeout);

    /// <summary>Where a node may be: at the address that it last announced, or at one from this start's flags.</summary>
    private string[] AddressesOf(PeerLink link) =>
    [
        .. _options.Contacts.Where(contact => contact.Node == link.Peer).Select(static contact => contact.Address)
            .Append(link.Address).OfType<string>().Distinct(StringComparer.Ordinal)
    ];

    /// <summary>Reports whether a node's port accepts connections, for the replicas that wait for its answer.</summary>
    private async Task CallAsync(PeerLink link)
    {
        var found = await Task.WhenAll(AddressesOf(link).Select(KnockAsync));
        link.Report(
            found.Contains(Presence.Present) ? Presence.Present
                : found.Length == 0 || found.Contains(Presence.Doubtful) ? Presence.Doubtful
                : Presence.Absent,
            _events);
    }

    /// <summary>
    /// Probes the missing nodes again after a stream has opened: a local replica may soon find a majority, and those nodes may have started
    /// or become reachable too.
    /// </summary>
    private void CallAgain()
    {
        foreach (var link in Links.Where(static link => link.IsDialled))
        {
            if (link.BeginCall(_events))
            {
                Own(CallAsync(link));
            }
        }
    }

    /// <summary>Reports a failed attempt to open a stream. It proves nothing about a node that may be at another address.</summary>
    private void Report(PeerLink link, Presence? presence)
    {
        if (presence is { } found && (found == Presence.Present || AddressesOf(link).Length <= 1))
        {
            link.Report(found, _events);
        }
    }

    /// <summary>
    /// Lets a new process of a data directory in only once the earlier one is gone (<see cref="ProcessName"/>). Returns the earlier one if
    /// it has answered, and null if there is none.
    /// </summary>
    /// <exception cref="NotYetException">The earlier process is neither gone, nor does it answer.</exception>
    private async Task<Hello?> FindTwinAsync(Hello remote)
    {
        if (remote.IsRouter || LinkOf(remote.Node) is not { Last: { } first } link
            || first.Name.Judge(remote.Name) != Newcomer.CheckTheOther)
        {
            return null;
        }

        if (link.Session is { } stands && stands.Remote.Name == first.Name)
        {
            if (await stands.AnswersAsync(_options.ResponseTimeout))
            {
                return first;
            }

            if (!stands.Ended.IsCompleted)
            {
                throw NotYet();
            }
        }

        // Two processes can't listen at one address.
        return first.Rpc is { } address && address != remote.Rpc
            && await MayRunAtAsync(first.Node, address, hello => hello.Name == first.Name)
                ? throw NotYet()
                : null;

        NotYetException NotYet() => new(
            $"an earlier process of node {remote.Node} may still run at {first.Rpc}, with the same data directory. "
            + "The new one is let in once that one is gone: stop it if it hangs");
    }
}
