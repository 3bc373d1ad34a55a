using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Limits how many long writes of this process are under way to one replica, and keeps their order. More at once would not finish
/// sooner. They would fill log entries, syncs and streams, and small requests would wait behind them. Thread-safe.
/// </summary>
/// <param name="maxBytes">The most bytes of values under way at once. A single longer value may always go.</param>
internal sealed class LongWrites(long maxBytes)
{
    /// <summary>Values up to this length, in bytes, need not wait.</summary>
    public const int Short = 32 << 10;

    /// <summary>The bytes that keep one core busy while other writes wait for disk or network: two values of 64 KiB.</summary>
    private const long BytesPerCore = 128 << 10;

    private readonly Lock _gate = new();
    private readonly Queue<(int Bytes, TaskCompletionSource<bool> Turn)> _waiting = [];
    private long _bytesInFlight;

    /// <summary>Derives the limit from the number of cores of this machine, because that of the other node is not known.</summary>
    public LongWrites()
        : this(Machine.Current.ProcessorCount * BytesPerCore)
    {
    }

    /// <summary>Whether a request must wait for its turn.</summary>
    public static bool Concerns(in ReplicaRequest request) => request.IsWrite && request.Command.Value.Length > Short;

    /// <summary>
    /// Waits for a turn, which the caller must give back with <see cref="Return"/>. Returns false if the deadline passed first;
    /// then there is nothing to give back.
    /// </summary>
    public ValueTask<bool> TakeAsync(int bytes, Instant deadline)
    {
        TaskCompletionSource<bool> turn;
        lock (_gate)
        {
            // A write must not overtake those that wait. They wait only while another write is under way, whose Return starts them.
            if (_waiting.Count == 0 && HasCapacity(bytes))
            {
                _bytesInFlight += bytes;
                return new(true);
            }

            turn = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
            _waiting.Enqueue((bytes, turn));
        }

        return WaitAsync(turn, deadline);
    }

    /// <summary>A write has ended. Starts the next ones.</summary>
    public void Return(int bytes)
    {
        lock (_gate)
        {
            _bytesInFlight -= bytes;
            while (_waiting.TryPeek(out var next) && (next.Turn.Task.IsCompleted || HasCapacity(next.Bytes)))
            {
                _waiting.Dequeue();

                // A write whose deadline has passed has completed its turn with false, and takes no capacity.
                if (next.Turn.TrySetResult(true))
                {
                    _bytesInFlight += next.Bytes;
                }
            }
        }
    }

    private static async ValueTask<bool> WaitAsync(TaskCompletionSource<bool> turn, Instant deadline)
    {
        var timeout = TimeSpan.FromMilliseconds(Math.Clamp(Math.Ceiling(deadline.MsSince(NodeClock.Now)), 0, int.MaxValue));
        await ((Task)turn.Task).Within(timeout).Quietly();
        var hasTimedOut = turn.TrySetResult(false); // Fails if the turn was granted first.
        return !hasTimedOut && await turn.Task;
    }

    private bool HasCapacity(int bytes) => _bytesInFlight == 0 || _bytesInFlight + bytes <= maxBytes;
}
