using Flotilla.Node.Network;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Carries out Raft's effects.</content>
internal sealed partial class ShardLoop
{
    /// <summary>Carries out one effect, or adds it to the batch. Returns true if role, term or leader changed.</summary>
    private bool Carry(HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.Persist persist:
                _job.Add(hosted, persist);
                hosted.NotePersist(persist);
                return false;
            case Effect.Send send:
                var message = new OutboundMessage(send.To, hosted.Genesis.Group, send.Message);
                if (send.After.Value == 0)
                {
                    _sendNow.Add(message);
                }
                else
                {
                    // Jobs are written in order, so the persist that this message waits for is in this job or an earlier one.
                    _job.Add(message, mustSync: hosted.LacksSync(send.After));
                }

                return false;
            case Effect.Fetch fetch:
                _services.Wal.Fetch(hosted, fetch);
                return false;
            case Effect.DropEntries release:
                _job.Releases.Add((hosted, release.Through));
                return false;
            case Effect.RoleChanged:
                return true;
            case Effect.ConfigurationChanged:
                hosted.News.Reconfigured = true;
                return false;
            case var _ when SnapshotEffects.TryCarry(_services, hosted, effect):
                return false;
            default:
                throw new InvalidOperationException($"A replica emitted {effect.GetType().Name}, which it should deal with inside.");
        }
    }
}
