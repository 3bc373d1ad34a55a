using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>The messages of one ordered publish that wait for their release, with the number of subscribers of each.</summary>
internal sealed class HeldBatch
{
    public List<int> Counts { get; } = [];

    public TaskCompletionSource<string?> Release { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public bool HasSubscribers => Counts.Exists(static count => count > 0);
}

/// <summary>
/// The unfinished pub/sub work of the connection (stream) from one node: the messages that are held back from subscribers until that node
/// releases them, and the first parts of a long question or answer. A question is a request of the publishing node; after held messages it
/// asks for their subscriber counts. <see cref="PubSubBroadcast"/> explains the protocol. Not thread-safe.
/// </summary>
internal sealed class IncomingPublications
{
    private Instant _heardAtLastCheck;
    private int _silentChecks;

    /// <summary>The messages of the publish that is still arriving; null if there is none. The publisher's question ends them.</summary>
    public HeldBatch? Open { get; set; }

    /// <summary>The messages that wait for their release, by the number of their question.</summary>
    public Dictionary<ulong, HeldBatch> Held { get; } = [];

    /// <summary>The parts of a long question or answer that have arrived so far; null if there are none.</summary>
    public ArrayBufferWriter<byte>? Parts { get; set; }

    /// <summary>Subscribers may be waiting for a release.</summary>
    public bool Holds => Held.Count > 0 || Open is { Release.Task.IsCompleted: false };

    /// <summary>Counts this check, and returns for how many checks in a row messages were held and nothing arrived.</summary>
    public int CountSilence(Instant lastHeard)
    {
        var isSilent = Holds && lastHeard == _heardAtLastCheck;
        _silentChecks = isSilent ? _silentChecks + 1 : 0;
        _heardAtLastCheck = lastHeard;
        return _silentChecks;
    }

    /// <summary>Marks the held messages as missed for their subscribers, even if a release still arrives.</summary>
    public void GiveUp(string reason)
    {
        foreach (var batch in Held.Values.Append(Open))
        {
            batch?.Release.TrySetResult(reason);
        }

        Held.Clear();
    }

    /// <summary>
    /// Files the open messages under the number of their question, and returns the answer: their subscriber counts. If no message has a
    /// subscriber, the answer is empty, and nothing is filed, because the publisher then sends no release.
    /// </summary>
    public ReadOnlyMemory<byte> Hold(ulong number)
    {
        var batch = Open;
        Open = null;
        if (batch is not { HasSubscribers: true })
        {
            return default;
        }

        Held[number] = batch;
        var bytes = new byte[batch.Counts.Count * sizeof(int)];
        for (var i = 0; i < batch.Counts.Count; i++)
        {
            BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(i * sizeof(int)), batch.Counts[i]);
        }

        return bytes;
    }

    /// <summary>Joins the last bytes of a question or answer with its parts.</summary>
    public ReadOnlyMemory<byte> JoinParts(ReadOnlyMemory<byte> last)
    {
        var parts = Parts;
        Parts = null;
        parts?.Write(last.Span);
        return parts?.WrittenMemory ?? last;
    }
}
