namespace Flotilla.Tidy.Tests;

/// <summary>Old format levels matter only where stored data is read (docs/internals/format-levels.md).</summary>
public sealed class ReplayRuleTests
{
    private static readonly string[] Readers =
    [
        // These apply log entries.
        "Redis/Elements/MemberScan.cs",
        "Redis/IDataRecords.cs",
        "Redis/Streams/ReadCommands.cs",
        "Redis/Streams/TrimOptions.cs",
        "Shards/Apply/RedisBatchRun.cs",
        "Shards/Apply/Workspace.cs",
        "Shards/State/ExactlyOnce/Lifetimes.cs",
        "Shards/State/Records/RecordWriter.cs",
        "Shards/State/Scripting/ScriptGuards.cs",
        "Shards/State/StateMachine.Renewal.cs",
        "Shards/State/StateMachine.cs",

        // These decode or convert a configuration, or the identity of a cluster.
        "Raft/Membership/Configuration.cs",
        "Raft/Membership/ConfigurationCodec.cs",
        "Shards/Genesis.cs",
        "Storage/Identity/IdentityFile.cs",

        // These warn of old keys that change their meaning.
        "Cli/Commands/UpgradeCommand.cs",
        "Node/Replicas/ConversionLog.cs",
    ];

    [Fact]
    public void Only_the_listed_files_use_replay_rules()
    {
        var users = Repository.CSharp
            .Where(static file => file.IsUnder("src") && file.Text.Contains("ReplayRule.", StringComparison.Ordinal))
            .Select(static file => file.Path["src/Flotilla.".Length..]);
        Assert.Equal(Readers.Order(StringComparer.Ordinal), users.Order(StringComparer.Ordinal), StringComparer.Ordinal);
    }
}
