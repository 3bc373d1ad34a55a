using Flotilla.Redis;

namespace Flotilla.Server.Redis.Clients;

/// <summary>Whether a command reads records, writes records, or does neither.</summary>
internal enum CommandClass
{
    Read,
    Write,
    Other,
}

/// <summary>The description of a command in the server's table of commands, without its handler.</summary>
/// <param name="Name">The command's name in lower case. A subcommand has a name such as <c>client|list</c>.</param>
/// <param name="Arity">The number of arguments, including the name. A negative number -N means at least N.</param>
/// <param name="Flags">The flags that <c>COMMAND</c> reports.</param>
internal abstract record CommandEntry(string Name, int Arity, string[] Flags) : CommandSpec(Name, Arity)
{
    /// <summary>The command's index among all commands and subcommands, under which it is counted.</summary>
    public int Number { get; set; }

    /// <summary>Whether the command reads records, writes records, or does neither.</summary>
    public CommandClass Class { get; } = ClassOf(Name, Flags);

    /// <summary>Whether the command sends requests to shards, and so may have to wait for one.</summary>
    public bool QueriesShards =>
        Class != CommandClass.Other || IsListing || Name is "watch" or "wait" or "script|load" or "script|exists" or "script|flush";

    /// <summary>Whether the command is <c>PUBLISH</c> or <c>SPUBLISH</c>.</summary>
    public bool Publishes => Name is "publish" or "spublish";

    /// <summary>Whether the command is served while the node loads its data.</summary>
    public bool IsServedWhileLoading => Flags.Contains("loading");

    /// <summary>The implementation that runs on the replicas; null for a command that the node answers itself.</summary>
    public DataCommand? Data { get; init; }

    /// <summary>Whether the command is allowed before the client has authenticated.</summary>
    public bool IsNoAuth { get; init; }

    /// <summary>Whether the command concerns all records, so that a transaction may contain it only in an unsharded database.</summary>
    public bool IsListing { get; init; }

    /// <summary>Whether the command is executed immediately, even after <c>MULTI</c>.</summary>
    public bool IsControl { get; init; }

    private static CommandClass ClassOf(string name, string[] flags)
    {
        if (flags.Contains("readonly"))
        {
            return CommandClass.Read;
        }

        return flags.Contains("write") || name == "exec" ? CommandClass.Write : CommandClass.Other;
    }
}
