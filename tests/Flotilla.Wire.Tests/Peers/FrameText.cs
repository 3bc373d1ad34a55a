using System.Collections;
using System.Collections.Concurrent;
using System.Globalization;
using System.Reflection;
using System.Text;
using Flotilla.Wire.Peers;

namespace Flotilla.Wire.Tests.Peers;

/// <summary>Writes a frame as text, so that two frames can be compared with all their lists and bytes.</summary>
internal static class FrameText
{
    private static readonly ConcurrentDictionary<Type, FieldInfo[]> Fields = new();

    public static string Of(PeerFrame frame)
    {
        var text = new StringBuilder();
        Append(text, frame.ClusterId);
        Append(text, frame.Hello);
        Append(text, frame.Messages);
        Append(text, frame.Requests);
        Append(text, frame.Replies);
        Append(text, frame.Gossip);
        Append(text, frame.Moves);
        Append(text, frame.Ping);
        Append(text, frame.Pong);
        Append(text, frame.ClockMs);
        Append(text, frame.Heartbeats);
        Append(text, frame.Registers);
        Append(text, frame.Publications);
        Append(text, frame.MemoryPercent);
        Append(text, frame.LoopLagMs);
        Append(text, frame.MemoryBudget);
        Append(text, frame.DiskSpace);
        Append(text, frame.ReplicaSpace);
        Append(text, frame.ReportFrom);
        Append(text, frame.Report);
        return text.ToString();
    }

    public static string Of(object? value)
    {
        var text = new StringBuilder();
        Append(text, value);
        return text.ToString();
    }

    private static FieldInfo[] FieldsOf(Type type) =>
    [
        .. type.GetFields(BindingFlags.Instance | BindingFlags.NonPublic | BindingFlags.Public)
            .OrderBy(static field => field.Name, StringComparer.Ordinal),
    ];

    private static void Append(StringBuilder text, object? value)
    {
        switch (value)
        {
            case null:
                text.Append("null ");
                break;
            case ReadOnlyMemory<byte> bytes:
                text.Append(Convert.ToHexString(bytes.Span)).Append(' ');
                break;
            case string s:
                text.Append('"').Append(s).Append("\" ");
                break;
            case IEnumerable items:
                text.Append("[ ");
                foreach (var item in items)
                {
                    Append(text, item);
                }

                text.Append("] ");
                break;
            case IFormattable number when value.GetType().IsPrimitive || value is Enum:
                text.Append(number.ToString(null, CultureInfo.InvariantCulture)).Append(' ');
                break;
            case bool flag:
                text.Append(flag).Append(' ');
                break;
            default:
                text.Append(value.GetType().Name).Append("( ");
                foreach (var field in Fields.GetOrAdd(value.GetType(), FieldsOf))
                {
                    Append(text, field.GetValue(value));
                }

                // The term of a message is a field of its base record.
                if (value is Raft.Message message)
                {
                    text.Append(message.Term.Value).Append(' ');
                }

                text.Append(") ");
                break;
        }
    }
}
