using System.Text;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Redis;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Redis;

/// <summary>
/// Which clients have subscribed to which channels and patterns. Gives each message to their <see cref="Subscriptions"/>, in which it waits
/// until the client's own task sends it. Thread-safe.
/// </summary>
/// <param name="maxWaitingBytes">The most bytes of messages that wait for all clients together.</param>
/// <param name="log">Gets the reason when connections are closed.</param>
internal sealed partial class Subscribers(long maxWaitingBytes, ILogger log) : ISubscribers
{
    /// <summary>A loop may give a message to this many clients itself.</summary>
    private const int FewClients = 1000;

    private readonly Lock _gate = new(); // Loops wait for it, so no pattern is matched under it.
    private readonly Dictionary<string, Audience> _channels = new(StringComparer.Ordinal);
    private readonly Dictionary<string, Audience> _patterns = new(StringComparer.Ordinal);
    private Audience[]? _allPatterns; // A copy; null after a change.

    /// <summary>The bytes of messages that wait for clients.</summary>
    public UnderWay Waiting { get; } = new(maxWaitingBytes);

    /// <summary>The bytes of all subscriptions. They have a limit of their own, so that they leave room for messages.</summary>
    public UnderWay Subscribed { get; } = new(maxWaitingBytes / 2);

    /// <summary>How many patterns have subscribers.</summary>
    public int PatternCount
    {
        get
        {
            lock (_gate)
            {
                return _patterns.Count;
            }
        }
    }

    /// <summary>
    /// Every connection of StackExchange.Redis subscribes to this channel, behind a prefix if it has one. Its messages only say that a
    /// master has changed, so missing one is no reason to close a connection that also carries commands.
    /// </summary>
    private static ReadOnlySpan<byte> Hints => "__Booksleeve_MasterChanged"u8;

    /// <summary>Any bytes as a text that can be a key: each byte is one character.</summary>
    public static string NameOf(ReadOnlyMemory<byte> bytes) => Encoding.Latin1.GetString(bytes.Span);

    /// <summary>The channels with subscribers that a pattern matches.</summary>
    public List<ReadOnlyMemory<byte>> ChannelsLike(ReadOnlyMemory<byte> pattern)
    {
        Audience[] all;
        lock (_gate)
        {
            all = [.. _channels.Values];
        }

        return [.. all.Select(static audience => audience.Name).Where(name => Glob.Matches(pattern.Span, name.Span))];
    }

    /// <summary>Whether <see cref="Take"/> is little work for a message to this channel.</summary>
    public bool IsQuick(ReadOnlyMemory<byte> channel) => PatternCount == 0 && CountOf(channel) <= FewClients;

    /// <summary>How many clients have subscribed to a channel, patterns aside.</summary>
    public int CountOf(ReadOnlyMemory<byte> channel)
    {
        lock (_gate)
        {
            return _channels.TryGetValue(NameOf(channel), out var audience) ? audience.Clients.Count : 0;
        }
    }

    /// <summary>From now on a client gets the messages of a channel, or of all channels that a pattern matches.</summary>
    public void Add(Subscriptions client, ReadOnlyMemory<byte> name, bool isPattern)
    {
        lock (_gate)
        {
            var all = isPattern ? _patterns : _channels;
            var key = NameOf(name);
            if (!all.TryGetValue(key, out var audience))
            {
                all.Add(key, audience = new Audience(name.ToArray()));
                _allPatterns = isPattern ? null : _allPatterns;
            }

            audience.Clients.Add(client);
        }
    }

    /// <summary>From now on the client gets no more of them.</summary>
    public void Remove(Subscriptions client, string name, bool isPattern)
    {
        lock (_gate)
        {
            var all = isPattern ? _patterns : _channels;
            if (all.TryGetValue(name, out var audience) && audience.Clients.Remove(client) && audience.Clients.Count == 0)
            {
                all.Remove(name);
                _allPatterns = isPattern ? null : _allPatterns;
            }
        }
    }

    /// <inheritdoc/>
    public int Take(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message)
    {
        var count = 0;
        List<Subscriptions>? slow = null;
        var matching = Array.FindAll(AllPatterns(), audience => Glob.Matches(audience.Name.Span, channel.Span));
        lock (_gate)
        {
            if (_channels.TryGetValue(NameOf(channel), out var direct))
            {
                Give(direct, new Delivery(null, channel, message));
            }

            foreach (var audience in matching)
            {
                Give(audience, new Delivery(audience.Name, channel, message));
            }
        }

        // Not under the lock, because clients that end leave the lists.
        slow?.ForEach(static client => client.Close());
        return count;

        void Give(Audience audience, Delivery delivery)
        {
            foreach (var client in audience.Clients)
            {
                count++;
                if (!client.TryAdd(delivery))
                {
                    (slow ??= []).Add(client);
                }
            }
        }
    }

    /// <summary>Closes the connections of all subscribers, so that clients which keep copies of records read them anew.</summary>
    public void Miss(string reason)
    {
        HashSet<Subscriptions> all;
        lock (_gate)
        {
            all = [.. _channels.Values.Concat(_patterns.Values)
                .Where(static audience => !audience.Name.Span.EndsWith(Hints)).SelectMany(static audience => audience.Clients)];
        }

        if (all.Count > 0)
        {
            SubscribersAreClosed(log, all.Count, reason);
        }

        foreach (var client in all)
        {
            client.Close();
        }
    }

    private Audience[] AllPatterns()
    {
        lock (_gate)
        {
            return _allPatterns ??= [.. _patterns.Values];
        }
    }

    [LoggerMessage(
        1031, LogLevel.Warning,
        "The connections of {Count} Redis subscribers are closed, because {Reason}: published messages may be missing here. "
        + "Clients connect and subscribe again by themselves.")]
    private static partial void SubscribersAreClosed(ILogger logger, int count, string reason);

    /// <summary>A channel or pattern, and who has subscribed to it.</summary>
    private sealed record Audience(ReadOnlyMemory<byte> Name)
    {
        public HashSet<Subscriptions> Clients { get; } = [];
    }
}

/// <summary>A message for one subscriber.</summary>
/// <param name="Pattern">The pattern that matched the channel; null if the client has subscribed to the channel.</param>
/// <param name="Channel">The channel.</param>
/// <param name="Message">The message.</param>
internal readonly record struct Delivery(ReadOnlyMemory<byte>? Pattern, ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Message)
{
    /// <summary>The approximate bytes that it takes.</summary>
    public long Cost => Channel.Length + Message.Length + 64;
}
