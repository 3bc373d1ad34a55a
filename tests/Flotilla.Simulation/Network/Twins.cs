using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Network;

/// <summary>
/// Two processes with copies of one data directory. Each other node has a stream with only one of them, chosen by the product's
/// rule (<see cref="ProcessName"/>). A process stops if a node refuses it as the second one.
/// </summary>
/// <param name="world">The cluster.</param>
/// <param name="first">The original process.</param>
/// <param name="second">The process that runs from the copy.</param>
public sealed class Twins(World world, SimulatedNode first, SimulatedNode second)
{
    private const long AnswerUs = 500_000;

    private readonly Dictionary<SimulatedNode, SimulatedNode> _streams = [];
    private readonly HashSet<SimulatedNode> _requesting = [];

    /// <summary>The process that runs from the copy.</summary>
    public SimulatedNode Second => second;

    /// <summary>The process that gets a node's message to the duplicated node. Other receivers stay the same.</summary>
    public SimulatedNode ReceiverOf(SimulatedNode sender, SimulatedNode receiver) => receiver == first ? StreamOf(sender) : receiver;

    /// <summary>
    /// Whether a node accepts a message of one of the two processes. If the other one has the stream, it may have to answer first.
    /// </summary>
    public bool LetsIn(SimulatedNode peer, SimulatedNode sender)
    {
        if (sender.Id != first.Id || StreamOf(peer) is var stands && stands == sender)
        {
            return true;
        }

        switch (stands.Name.Judge(sender.Name))
        {
            case Newcomer.LetIn:
                _streams[peer] = sender;
                return true;
            case Newcomer.CheckTheOther when _requesting.Add(peer):
                Request(peer, stands, sender);
                return false;
            default:
                return false;
        }
    }

    private SimulatedNode StreamOf(SimulatedNode peer) => _streams.GetValueOrDefault(peer, first);

    private void Request(SimulatedNode peer, SimulatedNode stands, SimulatedNode newcomer)
    {
        var answered = false;
        world.Network.Send(peer.Number, stands.Number, () =>
        {
            if (stands is { Up: true, Paused: false })
            {
                world.Network.Send(stands.Number, peer.Number, () => answered = true);
            }
        });
        world.Scheduler.After(AnswerUs, () =>
        {
            _requesting.Remove(peer);
            if (world.Twins != this)
            {
                return;
            }

            if (!answered && stands.Up && !world.Network.IsPartitioned(peer.Number, stands.Number))
            {
                return; // Its port accepts connections, so the newcomer has to ask again.
            }

            world.Count(answered ? "second process refused" : "second process let in");
            if (answered)
            {
                newcomer.Stop(power: false);
            }
            else
            {
                _streams[peer] = newcomer;
            }
        });
    }
}
