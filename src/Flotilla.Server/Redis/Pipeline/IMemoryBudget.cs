namespace Flotilla.Server.Redis.Pipeline;

/// <summary>The memory that a <see cref="RoundPlanner"/> may plan for the commands of one round and their replies.</summary>
internal interface IMemoryBudget
{
    /// <summary>The expected bytes of a command with its reply.</summary>
    int BytesOf(in QueuedCommand command);

    /// <summary>Whether the round may use this many bytes in total. If so, the bytes stay reserved for the round.</summary>
    bool TryFit(long bytes);
}
