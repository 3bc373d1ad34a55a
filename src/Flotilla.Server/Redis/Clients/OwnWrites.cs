using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Wire.Resp;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// The recent writes of a client that tracks with <c>NOLOOP</c>. An event does not say who has caused it, so this class recognizes the
/// client's own events by their versions. If it can't be sure, the client gets an extra invalidation. Thread-safe.
/// </summary>
internal sealed class OwnWrites
{
    /// <summary>How many puts and how many deletes are remembered. That is enough for the longest pipeline.</summary>
    private const int Capacity = 1024;

    private const int MaxDeletedKeyBytes = 256;

    private readonly Lock _gate = new();
    private readonly HashSet<(Slot Slot, Version Version)> _puts = [];
    private readonly Queue<(Slot Slot, Version Version)> _putsInOrder = new();
    private readonly Dictionary<ReadOnlyMemory<byte>, Version> _deletes = new(SameBytes.Instance);

    /// <summary>Records the versions that the commands of one request have taken. They follow each other in the log entry.</summary>
    /// <param name="slot">The slot of the request. A version is unique within a slot.</param>
    /// <param name="last">The version of the last command.</param>
    /// <param name="count">The number of versions.</param>
    public void NoteVersions(Slot slot, Version last, int count)
    {
        lock (_gate)
        {
            for (var stepsBack = 0UL; stepsBack < (ulong)count && stepsBack <= last.Sub; stepsBack++)
            {
                var put = (slot, last with { Sub = last.Sub - stepsBack });
                _puts.Add(put);
                _putsInOrder.Enqueue(put);
                if (_putsInOrder.Count > Capacity)
                {
                    _puts.Remove(_putsInOrder.Dequeue());
                }
            }
        }
    }

    /// <summary>Records the keys of a command, if its reply proves that the command has deleted all of them.</summary>
    /// <param name="database">The key prefix of the client's database.</param>
    /// <param name="data">The command.</param>
    /// <param name="arguments">The command's arguments, with its name.</param>
    /// <param name="reply">The command's reply in RESP3.</param>
    /// <param name="version">A version from the log entry of the command.</param>
    public void NoteDeletes(
        ReadOnlyMemory<byte> database, DataCommand data, ReadOnlyMemory<byte>[] arguments, ReadOnlySpan<byte> reply, Version version)
    {
        var hasDeletedAll = data.Name switch
        {
            "del" or "unlink" => reply is [(byte)':', .. var digits, _, _]
                && RespInteger.TryParse(digits, out var count) && count == arguments.Length - 1,
            "getdel" => reply is [(byte)'$', not (byte)'-', ..],
            _ => false,
        };
        if (!hasDeletedAll)
        {
            return;
        }

        lock (_gate)
        {
            foreach (var name in arguments.Skip(1).Where(static name => name.Length <= MaxDeletedKeyBytes))
            {
                if (_deletes.Count == Capacity)
                {
                    _deletes.Clear();
                }

                _deletes[RedisDatabase.KeyOf(database, name).ToArray()] = version with { Sub = 0 };
            }
        }
    }

    /// <summary>Whether an event stands for a write of this client. Ask only once for each event.</summary>
    public bool TryClaim(WatchEvent change)
    {
        lock (_gate)
        {
            if (change.Kind == ShardEventKind.Put)
            {
                return _puts.Contains((Slot.Of(change.Key.Span), change.Version));
            }

            // The event of a delete has the version of the deleted record. If that version is from before the client's delete, the event
            // is that delete or an earlier one. Only one event is claimed, so an earlier delete still causes one invalidation.
            return change.Kind == ShardEventKind.Delete
                && _deletes.TryGetValue(change.Key, out var entryOfDelete)
                && change.Version.CompareTo(entryOfDelete) < 0
                && _deletes.Remove(change.Key);
        }
    }
}
