using System.Text;

namespace Flotilla.Server.Redis;

/// <summary>Replies with which a command ends.</summary>
internal static class Replies
{
    public static ValueTask SayOk(this RedisClient client)
    {
        client.Reply.WriteSimpleString("OK"u8);
        return default;
    }

    public static ValueTask Say(this RedisClient client, ReadOnlyMemory<byte> text)
    {
        client.Reply.WriteBulkString(text.Span);
        return default;
    }

    public static ValueTask Say(this RedisClient client, string text) => client.Say(Encoding.UTF8.GetBytes(text));

    public static ValueTask Say(this RedisClient client, long number)
    {
        client.Reply.WriteInteger(number);
        return default;
    }

    /// <summary>Lines for people.</summary>
    public static ValueTask SayText(this RedisClient client, string text)
    {
        client.Reply.WriteVerbatimString("txt"u8, Encoding.UTF8.GetBytes(text));
        return default;
    }

    public static ValueTask Fail(this RedisClient client, string error)
    {
        client.Reply.WriteError(error);
        return default;
    }
}
