using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// The registry of this node's subscribers, by channel and pattern. It queues each published message in the <see cref="Subscriptions"/> of
/// the matching clients, and each client's own task sends the message. Thread-safe.
/// <para>Each message comes with a task, its release, which completes when clients may see the message. A subscriber that may have missed a
/// message is disconnected, because that is the only way in which Redis clients can learn of a gap.</para>
/// </summary>
/// <param name="maxWaitingBytes">The maximum size of the queued messages of all clients. A shared message counts once.</param>
/// <param name="log">Gets the reason when connections are closed.</param>
internal sealed partial class Subscribers(long maxWaitingBytes, ILogger log) : ISubscribers
{
    /// <summary>How soon a subscriber that gets no messages is disconnected after it loses its permissions.</summary>
    private static readonly TimeSpan ReviewInterval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new(); // Event loops wait for this lock, so no pattern is matched while it is held.
    private readonly Dictionary<string, SubscriberSet> _channels = new(StringComparer.Ordinal);
    private readonly Dictionary<string, SubscriberSet> _patterns = new(StringComparer.Ordinal);
    private readonly HashSet<Subscriptions> _clients = []; // Includes clients that have unsubscribed, until their messages are sent.
    private SubscriberSet[]? _allPatterns; // A copy; null after a change.
    private long _waitingBytes;
    private long _lastNumber;
    private bool _isReviewing;

    /// <summary>The setting for keyspace notifications, as this node knows it.</summary>
    public Func<KeyEventKinds> Notified { get; set; } = static () => KeyEventKinds.None;

    /// <summary>Receives the messages of scripts and transactions.</summary>
    public LoggedMessageReceiver Logged { get; } = new();

    /// <summary>The bytes of messages that wait for clients.</summary>
    public long WaitingBytes => Interlocked.Read(ref _waitingBytes);

    /// <summary>How many patterns have subscribers.</summary>
    public int PatternCount
    {
        get
        {
            lock (_lock)
            {
                return _patterns.Count;
            }
        }
    }

    /// <summary>
    /// Whether a channel is the one to which every StackExchange.Redis connection subscribes, possibly with a prefix. Its messages only say
    /// that a master has changed, so missing one is no reason to close a connection that also carries commands.
    /// </summary>
    public static bool IsForHints(ReadOnlyMemory<byte> name) => name.Span.EndsWith("__Booksleeve_MasterChanged"u8);

    /// <summary>Converts arbitrary bytes to a string that can be a dictionary key, with one character per byte.</summary>
    public static string NameOf(ReadOnlyMemory<byte> bytes) => Encoding.Latin1.GetString(bytes.Span);

    /// <summary>The patterns that have subscribers, or else the channels that have subscribers, including the sharded channels.</summary>
    public ReadOnlyMemory<byte>[] Names(bool isPattern)
    {
        lock (_lock)
        {
            return [.. (isPattern ? _patterns : _channels).Values.Select(static set => set.Name)];
        }
    }

    /// <summary>How many clients have subscribed to a channel by its name, not counting patterns.</summary>
    public int CountOf(ReadOnlyMemory<byte> channel)
    {
        lock (_lock)
        {
            return _channels.TryGetValue(NameOf(channel), out var set) ? set.Clients.Count : 0;
        }
    }

    /// <summary>How many times a message on a channel would be delivered, including the deliveries for patterns.</summary>
    public int CountReached(ReadOnlyMemory<byte> channel)
    {
        var matching = PatternsOf(channel);
        lock (_lock)
        {
            return CountOf(channel) + matching.Sum(static set => set.Clients.Count);
        }
    }

    /// <summary>Subscribes a client to a channel, or to all channels that a pattern matches.</summary>
    public void Add(Subscriptions client, ReadOnlyMemory<byte> name, bool isPattern)
    {
        lock (_lock)
        {
            var all = isPattern ? _patterns : _channels;
            var key = NameOf(name);
            if (!all.TryGetValue(key, out var set))
            {
                set = new SubscriberSet(name.ToArray());
                all.Add(key, set);
                _allPatterns = isPattern ? null : _allPatterns;
            }

            set.Clients.Add(client);
            _clients.Add(client);
            if (!_isReviewing)
            {
                _isReviewing = true;
                _ = ReviewPermissionsAsync();
            }
        }
    }

    /// <summary>Unsubscribes a client from a channel or pattern.</summary>
    public void Remove(Subscriptions client, string name, bool isPattern)
    {
        lock (_lock)
        {
            var all = isPattern ? _patterns : _channels;
            if (!all.TryGetValue(name, out var set) || !set.Clients.Remove(client))
            {
                return;
            }

            if (set.Clients.Count == 0)
            {
                all.Remove(name);
                _allPatterns = isPattern ? null : _allPatterns;
            }
        }
    }

    /// <summary>Removes a client that has no subscriptions and no pending messages.</summary>
    public void Forget(Subscriptions client)
    {
        lock (_lock)
        {
            _clients.Remove(client);
        }
    }

    /// <summary>Accounts for a message that is queued for one more client.</summary>
    public void Hold(SharedMessage message)
    {
        var isFirstReader = message.CountReaders(1) == 1;
        Interlocked.Add(ref _waitingBytes, Delivery.OwnBytes + (isFirstReader ? message.Bytes : 0));
    }

    /// <summary>Accounts for a message that has left one client's queue.</summary>
    public void Drop(SharedMessage message)
    {
        var wasLastReader = message.CountReaders(-1) == 0;
        Interlocked.Add(ref _waitingBytes, -Delivery.OwnBytes - (wasLastReader ? message.Bytes : 0));
    }

    /// <inheritdoc/>
    public int Take(ChannelMessage message, Task<string?> release)
    {
        if (LoggedMessageCodec.IsEncoded(message.Channel))
        {
            return Logged.Take(message, release, this);
        }

        if (!message.Channel.Span.SequenceEqual(ChannelNames.Notifications.Span))
        {
            return Take(message, release, audience: null);
        }

        // The payload is empty if this node fell behind, or the sender had too many events. Subscribers must learn that they missed some.
        if (message.Payload.IsEmpty)
        {
            Close(KeyspaceSubscribers(), "keyspace notifications came faster than the nodes could pass them on");
            return 0;
        }

        return KeyspaceNotifications.Decode(message.Payload).Sum(entry => Take(entry.Message, release, entry.Audience));
    }

    // The subscribers of all channels and patterns that could match a keyspace notification.
    private HashSet<Subscriptions> KeyspaceSubscribers()
    {
        lock (_lock)
        {
            return [.. _channels.Values.Concat(_patterns.Values).Where(MayBeNotified).SelectMany(static set => set.Clients)];
        }

        // The channels of notifications begin with __keyspace or __keyevent.
        static bool MayBeNotified(SubscriberSet set)
        {
            var literalPrefix = Glob.PrefixOf(set.Name).Span;
            return literalPrefix.StartsWith("__key"u8) || "__key"u8.StartsWith(literalPrefix);
        }
    }

    private SubscriberSet[] PatternsOf(ReadOnlyMemory<byte> channel) => ChannelNames.IsReserved(channel.Span)
        ? []
        : Array.FindAll(AllPatterns(), set => Glob.Matches(set.Name.Span, channel.Span));

    // Queues a message for the subscribers of its channel and of the matching patterns. Returns the number of deliveries.
    private int Take(ChannelMessage message, Task<string?> release, Audience? audience)
    {
        var count = 0;
        SharedMessage? shared = null;
        List<Subscriptions>? overflowed = null;
        var matching = PatternsOf(message.Channel);
        lock (_lock)
        {
            if (_channels.TryGetValue(NameOf(message.Channel), out var direct))
            {
                QueueFor(direct, null);
            }

            foreach (var set in matching)
            {
                QueueFor(set, set.Name);
            }
        }

        // Close outside the lock, because a client that closes removes itself from the lists.
        overflowed?.ForEach(static client => client.Close());
        if (WaitingBytes > maxWaitingBytes)
        {
            CloseSlowestClients();
        }

        return count;

        void QueueFor(SubscriberSet set, ReadOnlyMemory<byte>? pattern)
        {
            shared ??= new SharedMessage(message, release, ++_lastNumber) { Audience = audience };
            var delivery = new Delivery(pattern, shared);
            foreach (var client in set.Clients)
            {
                if (client.TryAdd(delivery))
                {
                    count++;
                }
                else
                {
                    overflowed ??= [];
                    overflowed.Add(client);
                }
            }
        }
    }

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> Answer(ReadOnlyMemory<byte> question) => PubSubCommand.Answer(this, question);

    /// <summary>Disconnects the subscribers that may have missed messages, so that clients which cache records read them again.</summary>
    public void Miss(string reason, TimeSpan age = default)
    {
        HashSet<Subscriptions> all;
        lock (_lock)
        {
            var subscribed = _channels.Values.Concat(_patterns.Values)
                .Where(static set => !IsForHints(set.Name) && !IsForInvalidations(set.Name))
                .SelectMany(static set => set.Clients);
            var withQueuedMessages = _clients.Where(static client => client.Oldest is not null);

            // A client that subscribed less than `age` ago can't have missed the messages.
            all = [.. subscribed.Concat(withQueuedMessages).Where(client => Machine.Current.GetElapsedTime(client.Since) >= age)];
        }

        Close(all, reason);
    }

    // Invalidations of CLIENT TRACKING are not published, so none is missed. FreeRedis would keep its cache if this connection closed.
    private static bool IsForInvalidations(ReadOnlyMemory<byte> name) => name.Span.SequenceEqual("__redis__:invalidate"u8);

    private void Close(HashSet<Subscriptions> all, string reason)
    {
        if (all.Count > 0)
        {
            SubscribersAreClosed(log, all.Count, reason);
        }

        foreach (var client in all)
        {
            client.Close();
        }
    }

    /// <inheritdoc/>
    public void CloseMissed()
    {
        var reasons = AllClients().Select(static client => client.CloseIfMissed()).OfType<string>();
        foreach (var (reason, count) in reasons.CountBy(static reason => reason))
        {
            SubscribersAreClosed(log, count, reason);
        }
    }

    /// <summary>
    /// Closes the clients that are furthest behind, until the messages of the others fit. Clients with <c>CLIENT NO-EVICT</c> are spared,
    /// as long as they leave half of the memory to the others.
    /// </summary>
    private void CloseSlowestClients()
    {
        var count = 0;
        var sparedBytesLeft = maxWaitingBytes / 2;
        var furthestBehindFirst = AllClients()
            .Select(static client => (Client: client, client.Oldest))
            .Where(static entry => entry.Oldest is not null)
            .OrderBy(static entry => entry.Oldest);
        foreach (var (client, _) in furthestBehindFirst)
        {
            if (WaitingBytes <= maxWaitingBytes)
            {
                break;
            }

            if (client.IsSpared && client.WaitingBytes is var bytes && bytes <= sparedBytesLeft)
            {
                sparedBytesLeft -= bytes;
                continue;
            }

            client.Close();
            count++;
        }

        if (count > 0)
        {
            SlowSubscribersAreClosed(log, count, maxWaitingBytes >> 20);
        }
    }

    /// <summary>Periodically has subscribers check their permissions. Runs as long as there are subscribers.</summary>
    private async Task ReviewPermissionsAsync()
    {
        while (true)
        {
            await Task.Yield();
            await Machine.Current.Delay(ReviewInterval);
            Array.ForEach(AllClients(), static client => client.ReviewPermissions());
            lock (_lock)
            {
                if (_clients.Count == 0)
                {
                    _isReviewing = false;
                    return;
                }
            }
        }
    }

    private Subscriptions[] AllClients()
    {
        lock (_lock)
        {
            return [.. _clients];
        }
    }

    private SubscriberSet[] AllPatterns()
    {
        lock (_lock)
        {
            return _allPatterns ??= [.. _patterns.Values];
        }
    }

    [LoggerMessage(
        1031, LogLevel.Warning,
        "The connections of {Count} Redis subscribers are closed, because {Reason}: published messages may be missing here. "
        + "Clients connect and subscribe again by themselves.")]
    private static partial void SubscribersAreClosed(ILogger logger, int count, string reason);

    [LoggerMessage(
        1039, LogLevel.Warning,
        "The connections of {Count} Redis subscribers are closed, because they were furthest behind when unread messages reached "
        + "{Limit} MiB. Make them read faster, or give the node more memory.")]
    private static partial void SlowSubscribersAreClosed(ILogger logger, int count, long limit);

    /// <summary>A channel or pattern, and its subscribers.</summary>
    private sealed record SubscriberSet(ReadOnlyMemory<byte> Name)
    {
        public HashSet<Subscriptions> Clients { get; } = [];
    }
}

/// <summary>A message that waits for subscribers, who share its bytes. Thread-safe.</summary>
internal sealed class SharedMessage(ChannelMessage content, Task<string?> release, long number)
{
    /// <summary>The approximate memory overhead of a message, in addition to its content.</summary>
    public const long OwnBytes = 160;

    private int _readers;

    /// <summary>What was published.</summary>
    public ChannelMessage Content => content;

    /// <summary>The clients that may see the message, if it is a keyspace notification; otherwise null.</summary>
    public Audience? Audience { get; init; }

    /// <summary>Completes with null when subscribers may see the message, or with the reason why they miss it.</summary>
    public Task<string?> Release => release;

    /// <summary>The message's sequence number on this node. Later messages have higher numbers.</summary>
    public long Number => number;

    /// <summary>The approximate memory that the message takes.</summary>
    public long Bytes => content.Channel.Length + content.Payload.Length + OwnBytes;

    /// <summary>Changes the number of clients for which the message is queued, and returns the new number.</summary>
    public int CountReaders(int more) => Interlocked.Add(ref _readers, more);
}

/// <summary>A message for one subscriber.</summary>
/// <param name="Pattern">The pattern that matched the channel; null if the client has subscribed to the channel.</param>
/// <param name="Message">The message.</param>
internal readonly record struct Delivery(ReadOnlyMemory<byte>? Pattern, SharedMessage Message)
{
    /// <summary>The approximate memory of a delivery's entry in a queue.</summary>
    public const long OwnBytes = 64;

    /// <summary>Why the subscriber must be disconnected; null if the message has not been missed so far, or is only a hint.</summary>
    public string? Missed =>
        Message.Release is { IsCompleted: true, Result: { } reason } && !Subscribers.IsForHints(Pattern ?? Message.Content.Channel)
            ? reason
            : null;

    /// <summary>The bytes that the delivery counts towards its client's limit.</summary>
    public long Cost => Message.Content.Channel.Length + Message.Content.Payload.Length + OwnBytes;
}
