using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Commands;
using Flotilla.Server.Redis.Masters;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// A command that Redis clients can send, with its handler. Commands on the content of records come from <see cref="DataCommand"/>, and run
/// on the replicas.
/// </summary>
/// <param name="Name">The command's name in lower case.</param>
/// <param name="Arity">The number of arguments, including the name. A negative number -N means at least N.</param>
/// <param name="Flags">The flags that <c>COMMAND</c> reports.</param>
/// <param name="Run">Executes the command, and writes the reply.</param>
internal sealed record RedisCommand(string Name, int Arity, string[] Flags, Func<RedisClient, RespCommand, ValueTask> Run)
    : CommandEntry(Name, Arity, Flags)
{
    private static readonly CommandTable<RedisCommand> Table;

    static RedisCommand()
    {
        // The data commands that simply run on the replicas. Commands that list a database, OBJECT and MEMORY are defined separately.
        var onReplicas = DataCommand.All
            .Where(static data => !data.IsOfDatabase && InspectionCommands.All.All(own => own.Name != data.Name));
        RedisCommand[] all =
        [
            .. ConnectionCommands.All, ClientCommands.Client, .. ServerCommands.All, Introspection.Command, InfoCommand.Info,
            .. ClusterCommands.All, .. ListingCommands.All, .. Transaction.All, .. Subscriptions.All, ScriptCommands.Command,
            SlowLogCommands.Command, .. FlushCommands.All, .. InspectionCommands.All, .. onReplicas.Select(Of),
        ];
        All = [.. all.OrderBy(static command => command.Name, StringComparer.Ordinal)];
        Table = new(all);
        WithSubcommands = [.. All.SelectMany(static command => command.Subcommands.Prepend(command))];
        foreach (var (number, command) in WithSubcommands.Index())
        {
            command.Number = number;
        }
    }

    /// <summary>All commands, by name.</summary>
    public static IReadOnlyList<RedisCommand> All { get; }

    /// <summary>All commands, each followed by its subcommands.</summary>
    public static IReadOnlyList<RedisCommand> WithSubcommands { get; }

    /// <summary>The subcommands, which the command's second word selects; empty if it has none.</summary>
    public IReadOnlyList<RedisCommand> Subcommands { get; init; } = [];

    /// <summary>A command that runs on the replicas.</summary>
    public static RedisCommand Of(DataCommand data) => new(data.Name, data.Arity, FlagsOf(data), ThrowNoHandler)
    {
        FirstKey = data.FirstKey,
        LastKey = data.LastKey,
        KeyStep = data.KeyStep,
        FindKeys = data.FindKeys,
        Data = data,
    };

    /// <summary>A command whose second word selects one of its subcommands.</summary>
    public static RedisCommand Of(string name, string[] flags, params IReadOnlyList<RedisCommand> subcommands) =>
        new(name, -2, flags, ThrowNoHandler)
        {
            Subcommands =
            [
                .. subcommands,
                new($"{name}|help", 2, ["loading", "stale"], (client, _) =>
                    Help(client, name, [.. subcommands.Select(sub => sub.Name[(name.Length + 1)..])])),
            ],
        };

    /// <summary>Finds the entry for a command. Null if there is no such command, or if it has too few or too many arguments.</summary>
    /// <param name="command">The command.</param>
    /// <param name="refusal">The error in the words of Redis; null if there is none.</param>
    /// <param name="isOfSentinel">True if the command was sent to the port of the <see cref="Sentinel"/>.</param>
    public static RedisCommand? Find(RespCommand command, out string? refusal, bool isOfSentinel = false)
    {
        var found = (isOfSentinel ? SentinelCommands.Table : Table).Find(command[0].Span);
        refusal = found is null ? RedisErrors.Unknown(command) : CountRefusal(found, command);
        if (refusal is null && found!.Subcommands.Count > 0 && command.Count > 1)
        {
            var parent = found;
            found = parent.FindSubcommand(command[1]);
            refusal = found is null ? RedisErrors.UnknownSubcommand(parent.Name, command[1]) : CountRefusal(found, command);
        }

        return refusal is null ? found : null;

        static string? CountRefusal(RedisCommand entry, RespCommand command) =>
            entry.Accepts(command.Count) ? null : DataErrors.WrongCount(entry.Name);
    }

    /// <summary>Finds a command by its name in any case; null if there is none.</summary>
    public static RedisCommand? Find(ReadOnlySpan<byte> name) => Table.Find(name);

    /// <summary>Finds a subcommand by its word in any case; null if there is none.</summary>
    public RedisCommand? FindSubcommand(ReadOnlyMemory<byte> word) =>
        Subcommands.FirstOrDefault(sub => Ascii.EqualsIgnoreCase(word.Span, sub.Name.AsSpan(Name.Length + 1)));

    private static ValueTask ThrowNoHandler(RedisClient client, RespCommand command) =>
        throw new InvalidOperationException("A replica or a subcommand runs this command.");

    /// <summary>Answers <c>HELP</c> with the words of a command's subcommands.</summary>
    public static ValueTask Help(RedisClient client, string name, IReadOnlyList<string> subcommands)
    {
        client.Reply.WriteArrayHeader(subcommands.Count + 1);
        client.Reply.WriteSimpleString(Encoding.ASCII.GetBytes($"{name.ToUpperInvariant()} <subcommand> [<arg> ...]. Subcommands are:"));
        foreach (var sub in subcommands)
        {
            client.Reply.WriteSimpleString(Encoding.ASCII.GetBytes(sub.ToUpperInvariant()));
        }

        return default;
    }

    private static string[] FlagsOf(DataCommand data) =>
    [
        data.IsWrite ? "write" : "readonly",
        .. data.Flags.HasFlag(DataFlags.Grows) ? ["denyoom"] : Array.Empty<string>(),
        .. data.MayBlock ? ["blocking"] : Array.Empty<string>(),
        .. data.Flags.HasFlag(DataFlags.Fast) ? ["fast"] : Array.Empty<string>(),
        .. data.FindKeys is not null ? ["movablekeys"] : Array.Empty<string>(),
    ];
}
