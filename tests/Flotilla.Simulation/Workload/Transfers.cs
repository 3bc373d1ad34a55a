using Flotilla.Linearizability;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Clients that transfer between the accounts of a ledger, each time in one atomic batch or one Redis batch of Redis commands, and read
/// the accounts. Some have a condition that is always false, and must have no effect. In the history each account is a separate counter.
/// </summary>
public sealed class Transfers(World world, Workload workload, Chance chance)
{
    private const int Tellers = 4;
    private const int FirstTeller = 60; // Above the numbers of all other clients.
    private const int ManySteps = 40; // The results of so many do not fit into a plain record.

    private int _requests;

    /// <summary>Starts them.</summary>
    public void Begin()
    {
        for (var teller = FirstTeller; teller < FirstTeller + Tellers; teller++)
        {
            Next(teller);
        }
    }

    private void Next(int teller) => world.Scheduler.After(chance.Exponential(world.Options.ThinkMs * 1000.0), () =>
    {
        if (workload.Resting)
        {
            Next(teller);
        }
        else if (!workload.Stopping)
        {
            var first = Keys.Pick(world, chance, [.. world.Ledgers.Select(static ledger => ledger.Accounts[0])]);
            var accounts = world.Ledgers.First(ledger => ledger.Accounts[0] == first).Accounts;
            if (chance.Hit(0.2))
            {
                Read(teller, chance.Pick(accounts));
            }
            else
            {
                var from = chance.Below(accounts.Count);
                Transfer(teller, accounts[from], accounts[(from + 1 + chance.Below(accounts.Count - 1)) % accounts.Count]);
            }
        }
    });

    private void Read(int teller, string account)
    {
        var request = new ClientRequest(teller, OperationKind.Get, account, null, 0, null, default, true, 0, world.Scheduler.NowUs);
        workload.GatewayOf(teller).Carry(request, result =>
        {
            workload.History.Record(request, result);
            Next(teller);
        });
    }

    private void Transfer(int teller, string from, string to)
    {
        var steps = chance.Hit(0.2) ? ManySteps : 1;
        var amount = 1 + chance.Below(9);
        var isDoomed = chance.Hit(0.25);
        var isRedisBatch = _requests % 2 == 1;
        var request = new ClientRequest(teller, OperationKind.Increment, from, null, 0, null, default, true, 0, world.Scheduler.NowUs)
        {
            Batch = isRedisBatch ? Script(from, to, amount, steps, isDoomed) : Batch(from, to, amount, steps, isDoomed),
            Number = ++_requests,
            Naming = chance.Below(100) switch { < 45 => Naming.Session, < 80 => Naming.Key, _ => Naming.Plain },
        };
        workload.GatewayOf(teller).Carry(request, result =>
        {
            Check(request, result, isDoomed);
            var sums = result is not { } answer ? [] : isRedisBatch ? SumsOf(in answer) : AtomicBatch.ResultsOf(in answer);
            var last = (2 * steps) - 1;
            foreach (var (account, delta, place) in new[] { (from, -amount * steps, last - 1), (to, amount * steps, last) })
            {
                // A batch with a false condition has no effect, even if its result is unknown.
                CommandResult? sum = sums.Length > 0 ? sums[place]
                    : result is null && !isDoomed ? null
                    : CommandResult.Of(ResultCode.NoQuorum);
                workload.History.Record(request with { Key = account, Delta = delta }, sum);
            }

            Next(teller);
        });
    }

    private static Command Batch(string from, string to, long amount, int steps, bool isDoomed)
    {
        var commands = Enumerable.Range(0, steps)
            .SelectMany(_ => new[] { Command.Increment(Keys.Bytes(from), -amount), Command.Increment(Keys.Bytes(to), amount) })
            .ToList();
        if (isDoomed)
        {
            commands.Add(Command.Check(Keys.Bytes(to), default)); // False, because the batch has just written this account.
        }

        return Command.Atomic(commands);
    }

    private static Command Script(string from, string to, long amount, int steps, bool isDoomed)
    {
        var number = Keys.Bytes($"{amount}");
        ReadOnlyMemory<byte>[][] step = [[Keys.Bytes("DECRBY"), Keys.Bytes(from), number], [Keys.Bytes("INCRBY"), Keys.Bytes(to), number]];
        var commands = Enumerable.Repeat(step, steps).SelectMany(static both => both).ToArray();
        return RedisBatch.Of(commands, isDoomed ? [(Keys.Bytes(to), Version.Never)] : []);
    }

    private static CommandResult[] SumsOf(in CommandResult answer)
    {
        var version = answer.Version;
        return [.. RedisBatch.RepliesOf(in answer).Select(reply => new CommandResult(ResultCode.Ok, version, reply[1..^2]))]; // :5\r\n
    }

    private void Check(ClientRequest request, CommandResult? result, bool isDoomed)
    {
        var isDone = result?.Code == ResultCode.Ok;
        if (isDone == isDoomed && (isDone || result?.Code is ResultCode.VersionMismatch or ResultCode.BadRequest))
        {
            var what = isDoomed ? "can't hold" : "can't fail";
            throw new SimulationException($"a transfer of c{request.Client} at {request.Key} that {what} ended as {result?.Code}");
        }

        world.Count(isDone ? "transfer" : result?.Code == ResultCode.VersionMismatch ? "doomed transfer" : "transfer without an answer");
    }
}
