using System.Text;
using Flotilla.Node.Access;

namespace Flotilla.Server.Redis;

/// <summary>Helpers that write a command's reply and complete the command.</summary>
internal static class ReplyExtensions
{
    public static ValueTask ReplyOk(this RedisClient client)
    {
        client.Reply.WriteSimpleString("OK"u8);
        return default;
    }

    public static ValueTask ReplyWith(this RedisClient client, ReadOnlyMemory<byte> text)
    {
        client.Reply.WriteBulkString(text.Span);
        return default;
    }

    public static ValueTask ReplyWith(this RedisClient client, string text) => client.ReplyWith(Encoding.UTF8.GetBytes(text));

    public static ValueTask ReplyWith(this RedisClient client, long number)
    {
        client.Reply.WriteInteger(number);
        return default;
    }

    /// <summary>Replies with human-readable text.</summary>
    public static ValueTask ReplyVerbatim(this RedisClient client, string text)
    {
        client.Reply.WriteVerbatimString("txt"u8, Encoding.UTF8.GetBytes(text));
        return default;
    }

    public static ValueTask Fail(this RedisClient client, string error)
    {
        client.Reply.WriteError(error);
        return default;
    }

    /// <summary>
    /// Replies with an error, and returns true, if the client lacks a permission that does not concern particular keys. With a null
    /// permission, the client only has to be authenticated. <c>what</c> names the command for the error and the audit log.
    /// </summary>
    public static bool RefuseIfForbidden(this RedisClient client, string what, PermissionKind? permission = PermissionKind.Operate)
    {
        if (client.Served.Authorizer is not { } authorizer || authorizer.Check(client.State.Caller!, permission, what) is not { } refusal)
        {
            return false;
        }

        client.Reply.WriteError($"{Problems.Of(refusal.Code).Redis} {refusal.Detail}");
        return true;
    }
}
