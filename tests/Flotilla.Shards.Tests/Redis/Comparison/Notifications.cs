using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Redis.Notifications;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>The keyspace notifications of a real Redis and of <see cref="TwoReplicas"/>, command by command.</summary>
internal sealed class Notifications : IDisposable
{
    /// <summary>All kinds, on the channels of their names.</summary>
    public const string Setting = "AnE";

    /// <summary>Who publishes on this channel ends the notifications of a command.</summary>
    public const string End = "end";

    private readonly TcpClient _subscriber = new() { NoDelay = true, ReceiveTimeout = 60_000 };
    private readonly BufferedStream _messages;
    private readonly KeyEvents _warm = new(KeyEventSetting.Parse(Setting)!.Value);
    private readonly KeyEvents _cold = new(KeyEventSetting.Parse(Setting)!.Value);

    public Notifications(int port, TwoReplicas replicas)
    {
        _subscriber.Connect(IPAddress.Loopback, port);
        _subscriber.GetStream().Write("PSUBSCRIBE *\r\n"u8);
        _messages = new BufferedStream(_subscriber.GetStream());
        _ = Reply.Read(_messages);
        replicas.Warm.KeyEvents = _warm;
        replicas.Cold.KeyEvents = _cold;
    }

    /// <summary>The notifications of Redis up to the next <see cref="End"/>.</summary>
    public List<string> TakeTheirs()
    {
        var events = new List<string>();
        while (Reply.Read(_messages).Items is [_, _, { Text: not End } channel, var key])
        {
            events.Add($"{channel.Text} {key.Text}");
        }

        return events;
    }

    /// <summary>The notifications of the replicas since the last call.</summary>
    public List<string> TakeOurs()
    {
        var events = Take(_warm);
        Assert.Equal(events, Take(_cold), StringComparer.Ordinal);
        return events;
    }

    public void Dispose()
    {
        _messages.Dispose();
        _subscriber.Dispose();
    }

    private static List<string> Take(KeyEvents events)
    {
        var messages = events.Committed.SelectMany(static one => one.MessagesFor(KeyEventKinds.ByEvent, number: 0))
            .Select(static one => $"{Encoding.Latin1.GetString(one.Channel)} {Encoding.Latin1.GetString(one.Payload.Span)}").ToList();
        events.Committed.Clear();
        return messages;
    }
}
