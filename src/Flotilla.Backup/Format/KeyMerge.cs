using System.Runtime.CompilerServices;

namespace Flotilla.Backup.Format;

/// <summary>Merges lists that are each in the order of their keys.</summary>
internal static class KeyMerge
{
    private static readonly Comparer<Change> ByKey = Comparer<Change>.Create(static (a, b) => a.CompareKeys(b));

    /// <summary>All items in the order of their keys, each with the index of its list. Equal keys come in any order.</summary>
    public static async IAsyncEnumerable<(int List, Change Item)> OfAsync(
        IEnumerable<IAsyncEnumerable<Change>> lists, [EnumeratorCancellation] CancellationToken stop)
    {
        var readers = lists.Select(list => list.GetAsyncEnumerator(stop)).ToArray();
        var heads = new PriorityQueue<int, Change>(ByKey);
        try
        {
            for (var list = 0; list < readers.Length; list++)
            {
                if (await readers[list].MoveNextAsync())
                {
                    heads.Enqueue(list, readers[list].Current);
                }
            }

            while (heads.TryDequeue(out var list, out var item))
            {
                yield return (list, item);
                if (await readers[list].MoveNextAsync())
                {
                    heads.Enqueue(list, readers[list].Current);
                }
            }
        }
        finally
        {
            foreach (var reader in readers)
            {
                await reader.DisposeAsync();
            }
        }
    }
}
