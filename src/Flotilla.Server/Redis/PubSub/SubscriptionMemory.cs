using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// Limits the memory of a node's subscriptions. It is separate from the limit for messages, so that subscriptions leave memory for
/// messages. Clients with many subscriptions must leave a quarter of the limit to clients with few. Thread-safe.
/// </summary>
/// <param name="maxBytes">The limit in bytes.</param>
internal sealed class SubscriptionMemory(long maxBytes)
{
    /// <summary>The error for a subscription that does not fit.</summary>
    public const string Full = "OOM this node has no memory for more subscriptions; confirmed subscriptions stay active. "
        + "Raise --subscription-memory or --memory, or subscribe at another node";

    /// <summary>A client whose subscriptions take at most this many bytes has few of them: about 50 with usual names.</summary>
    private const long FewSubscriptionsBytes = 32 << 10;

    /// <summary>The warning begins at this share of <see cref="MaxBytesForLargeClients"/>.</summary>
    private const double WarningShare = 0.9;

    private readonly RequestMemory _memory = new(maxBytes);

    /// <summary>The limit in bytes.</summary>
    public long MaxBytes => maxBytes;

    /// <summary>The bytes in use.</summary>
    public long Held => _memory.Held;

    /// <summary>From this use on, clients with many subscriptions are refused.</summary>
    private long MaxBytesForLargeClients => maxBytes / 4 * 3;

    /// <summary>The memory of one subscription. Its name is kept as two UTF-16 strings and as bytes, and is in three tables.</summary>
    public static long CostOf(string name) => (5L * name.Length) + 400;

    /// <summary>Reserves memory for a subscription. Returns false, and changes nothing, if it does not fit.</summary>
    /// <param name="bytes">The cost of the subscription.</param>
    /// <param name="bytesOfClient">The cost of the subscriptions that the client already has.</param>
    public bool TryTake(long bytes, long bytesOfClient)
    {
        var hasFewSubscriptions = bytesOfClient + bytes <= FewSubscriptionsBytes;
        if (!hasFewSubscriptions && Held + bytes > MaxBytesForLargeClients)
        {
            return false;
        }

        return _memory.TryTake(bytes);
    }

    /// <summary>Returns reserved bytes.</summary>
    public void Return(long bytes) => _memory.Return(bytes);

    /// <summary>Warns before the first clients are refused.</summary>
    public IEnumerable<StatusProblem> Problems(ReportingProcess process)
    {
        var held = Held;
        if (held >= WarningShare * MaxBytesForLargeClients)
        {
            var text = $"{process} uses {100 * held / maxBytes}% of its memory for subscriptions, and at 75% refuses clients that have "
                + "many: give it more memory, raise --subscription-memory, or spread the subscribers over more nodes";
            yield return new StatusProblem(StatusProblem.Warning, text) { Kind = StatusKinds.NearLimit, Node = process.Id.Value };
        }
    }
}
