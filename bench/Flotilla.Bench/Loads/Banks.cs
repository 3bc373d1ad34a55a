using Flotilla.Bench.Etcd;
using Flotilla.Client;
using Google.Protobuf;

namespace Flotilla.Bench.Loads;

/// <summary>Accounts in a system under test.</summary>
internal interface IBank : IDisposable
{
    Task OpenAsync(string account, long balance);

    Task<long> BalanceAsync(string account);

    /// <summary>Reads both balances, and moves 1 if neither has changed since. Returns how many attempts that took.</summary>
    Task<int> TransferAsync(string from, string to);
}

/// <summary>Flotilla as an application uses it: all callers share one connection with its defaults.</summary>
internal sealed class FlotillaBank(FlotillaDatabase database) : IBank
{
    public async Task OpenAsync(string account, long balance) => await database.PutAsync(account, BitConverter.GetBytes(balance));

    public async Task<long> BalanceAsync(string account) => BalanceOf(await database.GetAsync(account));

    public Task<int> TransferAsync(string from, string to)
    {
        var attempts = 0;
        return database.TransactAsync(async tx =>
        {
            var both = await Task.WhenAll(tx.GetAsync(from), tx.GetAsync(to));
            tx.Put(from, BitConverter.GetBytes(BalanceOf(both[0]) - 1));
            tx.Put(to, BitConverter.GetBytes(BalanceOf(both[1]) + 1));
            return ++attempts;
        });
    }

    public void Dispose() => database.Dispose();

    private static long BalanceOf(FlotillaRecord? record) => BitConverter.ToInt64(record!.Value.Memory.Span);
}

/// <summary>etcd with as few calls as possible: one <c>txn</c> reads both accounts, and a failed commit reads them again.</summary>
internal sealed class EtcdBank(Channels channels) : IBank
{
    public Task OpenAsync(string account, long balance) => SendAsync(new TxnRequest { Success = { Put(account, balance) } });

    public async Task<long> BalanceAsync(string account) =>
        BalanceOf(RecordOf(await SendAsync(new TxnRequest { Success = { Get(account) } }), 0));

    public async Task<int> TransferAsync(string from, string to)
    {
        var answer = await SendAsync(new TxnRequest { Success = { Get(from), Get(to) } });
        for (var attempts = 1; ; attempts++)
        {
            var payer = RecordOf(answer, 0);
            var payee = RecordOf(answer, 1);
            answer = await SendAsync(new TxnRequest
            {
                Compare = { Unchanged(payer), Unchanged(payee) },
                Success = { Put(from, BalanceOf(payer) - 1), Put(to, BalanceOf(payee) + 1) },
                Failure = { Get(from), Get(to) },
            });
            if (answer.Succeeded)
            {
                return attempts;
            }
        }
    }

    public void Dispose() => channels.Dispose();

    private static RequestOp Get(string account) => new() { RequestRange = new() { Key = ByteString.CopyFromUtf8(account) } };

    private static RequestOp Put(string account, long balance) => new()
    {
        RequestPut = new() { Key = ByteString.CopyFromUtf8(account), Value = ByteString.CopyFrom(BitConverter.GetBytes(balance)) },
    };

    private static Comparison Unchanged(KeyValue record) =>
        new() { Target = Comparison.Types.Target.Mod, Key = record.Key, ModRevision = record.ModRevision };

    private static KeyValue RecordOf(TxnResponse answer, int index) => answer.Responses[index].ResponseRange.Kvs[0];

    private static long BalanceOf(KeyValue record) => BitConverter.ToInt64(record.Value.Span);

    private Task<TxnResponse> SendAsync(TxnRequest request) => channels.CallAsync("/etcdserverpb.KV/Txn", request, TxnResponse.Parser);
}
