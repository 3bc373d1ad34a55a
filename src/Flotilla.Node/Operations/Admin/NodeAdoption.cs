using Flotilla.Node.Network;
using Flotilla.Node.Operations.Joining;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Invites a node that waits to be added to a cluster, and connects to it. Thread-safe.</summary>
internal sealed class NodeAdoption(PeerTransport transport, Inviter inviter)
{
    private static readonly TimeSpan InvitationTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// Invites the node and starts to connect to it. The code is a refusal or <see cref="ChangeCode.UnderWay"/>: the caller asks again
    /// later, and then finds the node connected.
    /// </summary>
    public async Task<InvitationResult> BeginAsync(NodeId node, string address)
    {
        if (await inviter.TellAsync(node, address, InvitationTimeout) is not { } invitation)
        {
            return new InvitationResult(ChangeCode.UnderWay, $"node {node} at {address} is being invited to this cluster");
        }

        if (invitation.Code != ChangeCode.Done)
        {
            return invitation;
        }

        transport.Connect(node, address);
        var failure = transport.LinkOf(node)?.LastComplaint is { } reason ? $" ({reason})" : "";
        return new InvitationResult(
            ChangeCode.UnderWay, $"node {node} at {address} belongs to this cluster; it is not connected yet{failure}");
    }

    /// <summary>Invites the node, and waits until its stream is open.</summary>
    public async Task<InvitationResult> CompleteAsync(NodeId node, string address, TimeSpan timeout)
    {
        var result = await Polling.UntilAsync(
            async () => transport.IsAlive(node) ? new InvitationResult(ChangeCode.Done, null) : await BeginAsync(node, address),
            static result => result.Code != ChangeCode.UnderWay,
            NodeClock.After(timeout),
            PollInterval.Every(20));
        return result.Code == ChangeCode.UnderWay ? result with { Code = ChangeCode.Unreachable } : result;
    }
}
