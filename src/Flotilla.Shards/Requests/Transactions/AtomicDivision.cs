namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits an atomic batch by shard. Only the anchor returns the batch's result, even a failure, because the retry of a committed batch may
/// well fail its conditions in a Prepare.
/// </summary>
internal sealed class AtomicDivision(List<Command> commands, Func<ReadOnlyMemory<byte>, int> shareOf) : Division
{
    private readonly List<int> _shares = commands.ConvertAll(command => shareOf(command.Key));
    private CommandResult?[]? _results;

    public override IReadOnlyList<CommandResult?> Results => _results ?? [];

    public override Command Share(int number) => Command.Atomic([.. commands.Where((_, i) => _shares[i] == number)]);

    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        var (results, failedAt, next) = (AtomicBatch.ResultsOf(in result), AtomicBatch.FailedAt(in result), 0);
        _results ??= new CommandResult?[commands.Count];
        for (var i = 0; i < commands.Count; i++)
        {
            if (_shares[i] == number)
            {
                _results[i] = failedAt is null ? results[next] : failedAt == next ? result : CommandResult.Of(ResultCode.Ok);
                next++;
            }
        }

        return null;
    }
}
