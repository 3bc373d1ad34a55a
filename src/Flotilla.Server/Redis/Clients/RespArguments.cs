using System.Text;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>Helpers that read the arguments of a client's command.</summary>
internal static class RespArguments
{
    /// <summary>Whether an argument is the given word, in any case.</summary>
    public static bool Is(ReadOnlyMemory<byte> argument, string word) => Ascii.EqualsIgnoreCase(argument.Span, word);

    /// <summary>The positions of the keys among a command's arguments.</summary>
    public static KeyPositions KeysIn(this CommandSpec entry, RespCommand command) =>
        entry.FindKeys?.Invoke(Of(command)) ?? entry.KeysAmong(command.Count);

    /// <summary>A command's arguments as an array. The first one is the command's name.</summary>
    public static ReadOnlyMemory<byte>[] Of(RespCommand command)
    {
        var arguments = new ReadOnlyMemory<byte>[command.Count];
        for (var i = 0; i < arguments.Length; i++)
        {
            arguments[i] = command[i];
        }

        return arguments;
    }
}
