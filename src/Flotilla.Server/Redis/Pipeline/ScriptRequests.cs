using System.Text;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>Builds the parts of a request that a shard's leader needs to run a script.</summary>
internal static class ScriptRequests
{
    private static readonly byte[] Eval = "eval"u8.ToArray();
    private static readonly byte[] EvalReadOnly = "eval_ro"u8.ToArray();

    /// <summary>The arguments of a command, with the full text of its script (if any), for a leader that may not know the script.</summary>
    public static ReadOnlyMemory<byte>[] WithText(ReadOnlyMemory<byte>[] arguments, DataCommand variant, Script? script)
    {
        if (script is null)
        {
            return arguments;
        }

        // Replace the first two arguments, as in EVALSHA sha, by EVAL and the text.
        return [variant.IsWrite ? Eval : EvalReadOnly, script.Text, .. arguments.AsSpan(2)];
    }

    /// <summary>Wraps one command in a script that runs it and returns its reply.</summary>
    public static ReadOnlyMemory<byte>[] Around(DataCommand command, ReadOnlyMemory<byte>[] arguments) =>
        [command.IsWrite ? Eval : EvalReadOnly, "return redis.pcall(unpack(ARGV))"u8.ToArray(), "0"u8.ToArray(), .. arguments];

    /// <summary>The <see cref="ScriptPermissions"/> that limit what a client's scripts may access; empty if nothing limits them.</summary>
    public static ReadOnlyMemory<byte> PermissionsOf(ClientState client)
    {
        var caller = client.Caller;
        if (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer)
        {
            return default;
        }

        var mayUseAllChannels = caller?.User?.Channels is null;
        if (mayUseAllChannels && authorizer.HasPermission(caller, isWrite: true, client.Prefix.Span))
        {
            return default;
        }

        var permissions = (caller?.User?.Permissions ?? [])
            .Where(static permission => permission.Kind is PermissionKind.Read or PermissionKind.Write)
            .Select(static permission =>
                (MayWrite: permission.Kind == PermissionKind.Write, Prefix: Encoding.UTF8.GetBytes(permission.Prefix)));
        var channels = caller?.User is { } user ? user.Channels : []; // Null allows all channels, and an empty list none.
        return ScriptPermissions.Of(
            [.. permissions.Where(permission => authorizer.HasPermission(caller, permission.MayWrite, permission.Prefix))], channels);
    }
}
